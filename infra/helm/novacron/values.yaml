image:
  # Where you pushed the image of `npm run package`.
  repository: ""
  # Default: the chart's version.
  tag: ""
  pullSecrets: []

# Both are needed by the control workers and the API server.
temporal:
  address: ""
  # The one in a host's host.json. After `novacron init --temporal` that is novacron.
  namespace: default
ledger:
  address: ""
  port: 7400
  others: []

control:
  enabled: true
  replicas: 2
  # Image tags, each with its own Deployment and buildId. Default: image.tag.
  versions: []
  # Holds cert.pem, key.pem, ca.pem, revoked.json and payload-keys.json.
  secret: novacron-control
  # Further keys of control.json.
  config: {}
  resources:
    requests: {cpu: 100m, memory: 512Mi}

api:
  enabled: true
  # The https address at which users reach it.
  url: ""
  # A kubernetes.io/tls Secret. Without one it serves plain HTTP, for an ingress that ends TLS.
  tlsSecret: ""
  # Holds the same five files, with the certificate operator/api.
  secret: novacron-api
  # The API server's state, with the audit log. The claim outlives the release.
  storage: {size: 10Gi, className: ""}
  # Further keys of api.json, and of its command-line configuration.
  config: {}
  operatorConfig: {}
  resources:
    requests: {cpu: 100m, memory: 256Mi}

controller:
  enabled: false
  # Holds `token`, an operator's API token. The controller calls api.url.
  secret: novacron-controller
  # Set this if the Secret also holds ca.pem, the authority of the API server's certificate.
  privateAuthority: false
  resources:
    requests: {cpu: 10m, memory: 128Mi}
