// The SDKs and integrations: the steps that generate or build each part, and its checks in the
// gate. Generated code is not committed, so it always matches the API of this checkout.
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fromCondaForge } from './conda.mjs';
import { installLocked } from './node-packages.mjs';
import { cache, root } from './paths.mjs';
import { SetupError, runProgram } from './process.mjs';
import { fromPypi } from './python.mjs';
import { requireTool } from './requirements.mjs';
import { goFlags, goInstall } from './temporal.mjs';
import { selectsIsolatedTest } from './test-filters.mjs';
import { toolStep, tools } from './tools.mjs';

const documentPath = 'sdk/openapi.json';

const fromGo = (folder, [module], context) => goInstall(module, join(folder, 'bin'), context);

const toolPath = (program, file = program) => join(tools, program, 'bin', file);
const inFolder = (folder, context) => ({ ...context, cwd: join(root, folder) });

const documentStep = {
  name: 'OpenAPI document', after: ['zstd binding'],
  inputs: { paths: ['contracts', 'client', 'runners/api', 'sdk/document.ts', 'package.json'] },
  outputs: [documentPath, 'sdk/rust/openapi.json'],
  run: async (context) => void await runProgram('node', ['sdk/document.ts'], inFolder('', context)),
};

const typeScriptStep = {
  name: 'TypeScript SDK', after: [documentStep.name],
  inputs: { paths: [documentPath, 'sdk/typescript/src', 'sdk/typescript/package-lock.json'] },
  outputs: ['sdk/typescript/dist/index.js', 'sdk/typescript/node_modules'],
  run: async (context) => {
    await installLocked({ ...context, root: join(root, 'sdk/typescript') });
    await runProgram('npm', ['run', 'build'], inFolder('sdk/typescript', context));
  },
};

const extensionStep = {
  name: 'VS Code extension', after: [typeScriptStep.name],
  inputs: { paths: [documentPath, 'contracts', 'client', 'lib/input-file.ts',
    'cli/commands/editors', 'sdk/typescript/src',
    ...['src', 'build.mjs', 'icon.svg', 'README.md', 'package.json', 'package-lock.json']
      .map((name) => `sdk/vscode/${name}`)] },
  outputs: ['build/novacron.vsix', 'sdk/vscode/node_modules'],
  run: async (context) => {
    await installLocked({ ...context, root: join(root, 'sdk/vscode') });
    await runProgram('node', ['build.mjs'], inFolder('sdk/vscode', context));
    return 'in build/novacron.vsix';
  },
};

const pythonGenerator = 'openapi-python-client';
const pythonStep = {
  name: 'Python SDK', after: [documentStep.name, pythonGenerator],
  inputs: { paths: [documentPath] }, outputs: ['sdk/python/novacron/client.py'],
  run: async (context) => {
    const [output, target] = [mkdtempSync(join(tmpdir(), 'novacron-')), 'sdk/python/novacron'];
    // The generator formats its output with its own ruff.
    const env = { ...context.env, PATH: `${toolPath(pythonGenerator, '')}:${context.env.PATH}` };
    await runProgram(pythonGenerator, ['generate', '--path', join(root, documentPath), '--meta',
      'none', '--output-path', output, '--overwrite', '--fail-on-warning'], { ...context, env });
    for (const name of ['api', 'models', 'errors.py', 'types.py', 'client.py']) {
      rmSync(join(root, target, name), { recursive: true, force: true });
      cpSync(join(output, name), join(root, target, name), { recursive: true });
    }
    rmSync(output, { recursive: true });
  },
};

const goStep = {
  name: 'Go SDK', after: [documentStep.name, 'oapi-codegen'],
  inputs: { paths: [documentPath, 'sdk/go/oapi-codegen.yaml', 'sdk/go/go.sum'] },
  outputs: ['sdk/go/generated.go'],
  run: async (context) => {
    const options = inFolder('sdk/go', context);
    await runProgram(toolPath('oapi-codegen'),
      ['-config', 'oapi-codegen.yaml', join(root, documentPath)], options);
    await runProgram('go', ['mod', 'download'], options);
  },
};

const fetchCrates = async (folder, context) => void await runProgram('cargo',
  ['fetch', '--locked', '--target', 'host-tuple'], inFolder(folder, context));

/** Its build script generates the client. */
const rustStep = {
  name: 'Rust SDK', after: [documentStep.name],
  run: (context) => fetchCrates('sdk/rust', context),
};

/** Builds into the folder layout that `tofu init -plugin-dir` reads. */
const providerStep = {
  name: 'OpenTofu provider', after: [goStep.name],
  run: async (context) => {
    requireTool('go');
    const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    const folder = `build/opentofu/novacron.internal/novacron/novacron/${version}/linux_amd64`;
    await runProgram('go', ['build', ...goFlags, '-o',
      join(root, folder, 'terraform-provider-novacron')], inFolder('infra/opentofu', context));
    return 'in build/opentofu';
  },
};

const goSteps = [documentStep,
  toolStep('oapi-codegen', ['github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0'],
    fromGo), goStep];

const goChecks = (folder) => [
  [folder, 'env', 'GOGC=400', 'go', 'vet', ...goFlags, './...'],
  [folder, 'sh', '-c', '! gofmt -l . | grep .'],
];

/** A check is a folder and a command. The gate skips a part if the program it `needs` is absent. */
export const parts = {
  typescript: {
    steps: [documentStep, typeScriptStep], checks: [['sdk/typescript', 'tsc', '-p', 'examples']],
  },
  vscode: {
    steps: [documentStep, typeScriptStep, extensionStep],
    checks: [['sdk/vscode', 'tsc', '-p', 'src']],
  },
  python: {
    steps: [documentStep, toolStep(pythonGenerator, [`${pythonGenerator}==0.29.1`], fromPypi),
      pythonStep],
    checks: [
      ['sdk/python', join(cache, 'python-lint/bin/ruff'), 'check', 'novacron/__init__.py',
        'examples'],
      ['sdk/python', join(cache, 'python-lint/bin/mypy'), '--python-executable',
        toolPath(pythonGenerator, 'python')],
    ],
  },
  go: {
    needs: 'go', steps: goSteps, checks: [...goChecks('sdk/go'), ...goChecks('infra/opentofu')],
  },
  rust: {
    steps: [documentStep, rustStep],
    // TLS only adds a feature of reqwest, and a minute of compiling.
    checks: [['sdk/rust', 'cargo', 'clippy', '--locked', '--quiet', '--no-default-features',
      '--all-targets', '--target-dir', join(tools, 'rust'), '--', '-D', 'warnings']],
  },
  opentofu: { steps: [...goSteps, providerStep], checks: [] },
  helm: {
    needs: 'micromamba', steps: [toolStep('helm', ['kubernetes-helm=4.2.0'], fromCondaForge)],
    checks: [['infra/helm', toolPath('helm'), 'lint', '--strict', '--quiet', 'novacron',
      '--values', 'example-values.yaml']],
  },
  ansible: {
    steps: [toolStep('ansible-lint', ['ansible-core==2.19.15', 'ansible-lint==26.11.0'], fromPypi)],
    checks: [['infra/ansible', 'sh', '-c', 'PATH="$0:$PATH" ansible-lint --offline -q',
      toolPath('ansible-lint', '')]],
  },
};

/** The steps of the named parts; by default, those of the four SDKs. */
export const stepsOfParts = (names) => {
  const unknown = names.find((name) => !Object.hasOwn(parts, name));
  if (unknown) throw new SetupError(`${unknown} is not one of ${Object.keys(parts).join(', ')}`);
  const wanted = names.length > 0 ? names : ['typescript', 'python', 'go', 'rust'];
  return [...new Set(wanted.flatMap((name) => parts[name].steps))];
};

const examplesStep = {
  name: 'SDK examples', after: [goStep.name, rustStep.name],
  run: async (context) => {
    await runProgram('go', ['build', ...goFlags, '-o', join(tools, 'migrate'),
      './examples/migrate'], inFolder('sdk/go', context));
    await runProgram('cargo', ['build', '--locked', '--examples', '--target-dir',
      join(tools, 'rust')], inFolder('sdk/rust', context));
  },
};

const tofuStep = toolStep('tofu', ['opentofu=1.11.5', 'kubernetes-server=1.34.3',
  'kubernetes-client=1.34.3', 'etcd=3.4.16', 'crane=0.21.6'], fromCondaForge);

/** `cargo metadata` also needs the crates that only tests use. */
const cratesStep = {
  name: 'all crates', after: ['system packages'],
  run: async (context) => {
    for (const folder of ['native', 'native/function']) await fetchCrates(folder, context);
  },
};

/** The parts and programs of the tests that `filters` select. */
export const integrationTestSteps = (filters) => [...new Set([
  [['integrations', 'deployment'], [...stepsOfParts(Object.keys(parts)), examplesStep, tofuStep]],
  [['opentofu'], [...parts.opentofu.steps, tofuStep]],
  [['editor'], [...parts.vscode.steps,
    toolStep('code-server', ['code-server=4.114.0'], fromCondaForge)]],
  [['released-programs'], parts.python.steps],
  [['machines-upgrade-manual'], [...stepsOfParts([]), examplesStep]],
  [['sbom'], [cratesStep, toolStep('syft', ['syft=1.44.0'], fromCondaForge),
    toolStep('jsonschema', ['cyclonedx-python-lib[json-validation]==11.*'], fromPypi)]],
].flatMap(([tests, steps]) => (selectsIsolatedTest(filters, tests) ? steps : [])))];
