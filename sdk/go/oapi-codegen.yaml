package: novacron
output: generated.go
generate: { models: true, client: true }
output-options:
  # Some schemas are named like the default, "Response".
  response-type-suffix: Result
  skip-prune: true
compatibility:
  always-prefix-enum-values: true
