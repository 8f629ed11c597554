// The steps of the set-up, each with its inputs, outputs and prerequisites. Independent steps run
// in parallel, so that downloads overlap with compilers.
import { chmodSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { platform, release } from 'node:os';
import { join } from 'node:path';
import {
  builtFunctionSandbox, functionArguments, hostTriple, packageWords, placeRelease, programs,
  releaseWords,
} from '../../native/release.mjs';
import { integrationTestSteps, stepsOfParts } from './integrations.mjs';
import { testServerStep, tlcStep } from './maven.mjs';
import { buildZstd, installNodePackages } from './node-packages.mjs';
import { cache, isCheckout, root } from './paths.mjs';
import { SetupError, runProgram } from './process.mjs';
import { fromPypi } from './python.mjs';
import { checkKernel, checkTools, parseVersion } from './requirements.mjs';
import { storeSteps } from './stores.mjs';
import { installSystemPackages } from './system-packages.mjs';
import { temporalServerStep } from './temporal-server.mjs';
import { ensureTemporal } from './temporal.mjs';
import { selectsIsolatedTest, selectsLongTest } from './test-filters.mjs';
import { rustCoverageStep, trainingStep } from './tools.mjs';

const pythonCheckers = ['ruff==0.17.8', 'mypy==2.5.0'];

/** Installs Python packages into a virtual environment in the cache. */
const pythonStep = (name, environment, program, packages) => ({
  name, after: ['system packages'],
  inputs: { paths: [], words: packages }, outputs: [join(cache, environment, 'bin', program)],
  run: async ({ env, log, onLine }) => {
    await fromPypi(join(cache, environment), packages, { env, log, onLine });
    return 'done';
  },
});
const pythonCheckersStep = pythonStep('ruff and mypy', 'python-lint', 'mypy', pythonCheckers);
const schemathesisStep =
  pythonStep('schemathesis', 'schemathesis', 'schemathesis', ['schemathesis==4.32.*']);
const mcpClientStep = pythonStep('MCP client', 'mcp-client', 'mcp', ['mcp==2.4.1']);

const toolSteps = {
  long: [...storeSteps, schemathesisStep, mcpClientStep, testServerStep], models: [tlcStep],
  test: [pythonCheckersStep, testServerStep], ready: [pythonCheckersStep, testServerStep],
};

const buildPrograms = async ({ log, onLine, env }) => {
  const triple = hostTriple();
  await runProgram('cargo', ['build', ...releaseWords, ...packageWords], {
    cwd: join(root, 'native'), env, log, onLine,
  });
  for (const name of programs) {
    const library = `libnovacron_${name.replaceAll('-', '_')}.so`;
    if (!placeRelease(triple, `novacron-${name}`) && !placeRelease(triple, library)) {
      throw new SetupError(`cargo has built neither novacron-${name} nor ${library}`);
    }
  }
  return 'done';
};

const buildFunctionSandbox = async ({ log, onLine, env }) => {
  await runProgram('cargo', ['build', ...functionArguments], { env, log, onLine });
  placeRelease(hostTriple(), 'novacron-function', builtFunctionSandbox);
  return 'done';
};

const needsFunctionSandbox = (purpose) =>
  [null, 'test', 'long', 'bench', 'ready', 'machines'].includes(purpose);

/** Compiling wasmtime takes minutes, which the demo and the simulators need not wait for. */
const functionSteps = (purpose) => (needsFunctionSandbox(purpose) ? [{
  name: 'function sandbox', after: ['native programs'],
  inputs: { paths: ['native/function'], words: [] },
  outputs: ['native/target/release/novacron-function'], run: buildFunctionSandbox,
}] : []);

const runScript = (path, ...args) => async ({ env, log, onLine }) => {
  await runProgram(join(root, 'node_modules/.bin/node'), [join(root, path), ...args],
    { cwd: root, env, log, onLine });
  return 'done';
};

/** QEMU of Debian 13, unpacked and started through its own loader: no chroot, nothing installed. */
const unpackQemu = async ({ log, onLine }) => {
  const folder = join(cache, 'qemu-10');
  const partial = `${folder}.partial`;
  rmSync(partial, { recursive: true, force: true });
  mkdirSync(partial, { recursive: true });
  const tar = join(partial, 'root.tar');
  await runProgram('mmdebstrap', [
    '--variant=extract', '--include=qemu-system-x86,qemu-utils,seabios', '--format=tar', 'trixie',
    tar,
  ], { log, onLine });
  mkdirSync(join(partial, 'root'));
  await runProgram('tar', [
    '-xf', tar, '-C', join(partial, 'root'), '--no-same-owner',
    '--exclude=./dev', '--exclude=./usr/share/doc', '--exclude=./usr/share/locale',
    '--exclude=./usr/share/man', '--exclude=./var',
  ], { log, onLine });
  rmSync(tar);
  const tree = join(folder, 'root');
  const libraries = `${tree}/usr/lib/x86_64-linux-gnu`;
  const loader = [`${tree}/usr/lib64/ld-linux-x86-64.so.2`, '--library-path', libraries];
  const command = [
    ...loader, `${tree}/usr/bin/qemu-system-x86_64`,
    // Both, or it silently takes the ROMs of the machine's own QEMU.
    '-L', `${tree}/usr/share/qemu`, '-L', `${tree}/usr/share/seabios`,
  ];
  rmSync(folder, { recursive: true, force: true });
  renameSync(partial, folder);
  // VMs run as users of their own, whatever the umask here is.
  for (const path of [cache, folder, tree]) chmodSync(path, 0o755);
  const environment = { QEMU_MODULE_DIR: `${libraries}/qemu` };
  const said = await runProgram(command[0], [...command.slice(1), '--version'], {
    env: { ...process.env, ...environment }, log,
  });
  const description = {
    command, environment, version: parseVersion(said).join('.'),
    qemuImg: [...loader, `${tree}/usr/bin/qemu-img`],
  };
  writeFileSync(join(folder, 'qemu.json'), `${JSON.stringify(description, null, 2)}\n`);
  return 'done';
};

const bundleWorkflows = async ({ env, log, onLine }) => {
  const module = join(root, 'runners/control/workflow-bundle.ts');
  await runProgram(join(root, 'node_modules/.bin/node'), [
    '--input-type=module', '-e', `await (await import(${JSON.stringify(module)})).workflowBundle()`,
  ], { cwd: root, env, log, onLine });
  return 'done';
};

const bundleSteps = [
  {
    name: 'workflow bundle', after: ['zstd binding'],
    inputs: {
      paths: ['workflows', 'contracts', 'placement', 'lib', 'package-lock.json'], words: [],
    },
    outputs: ['build/workflows.js'],
    run: bundleWorkflows,
  },
  {
    name: 'web page', after: ['npm packages'],
    inputs: { paths: ['web', 'contracts', 'package-lock.json'], words: [] },
    outputs: ['build/web/index.html'], run: runScript('web/build.mjs'),
  },
];

const buildGuest = (...args) => async ({ log, onLine, env }) => {
  const script = join(root, 'lab/guest/build.mjs');
  await runProgram(process.execPath, [script, ...args], { cwd: root, env, log, onLine });
  return 'done';
};

/** The download does not wait for the compiler. */
const guestSteps = [
  {
    // The Node.js that runs this may be among the npm packages.
    name: 'guest packages', after: ['system packages', 'npm packages'],
    inputs: { paths: ['lab/guest'], words: [] },
    outputs: [join(cache, 'guest-packages')], run: buildGuest('--packages'),
  },
  {
    name: 'guest image', after: ['system packages', 'guest packages', 'native addon'],
    inputs: {
      paths: ['lab/guest', 'native/witness', 'native/Cargo.toml', 'package.json'], words: [],
    },
    outputs: [join(cache, 'guest/guest.json')], run: buildGuest(),
  },
];

/** Whether a purpose needs QEMU of Debian 13 beside the machine's own. */
const needsSecondQemu = (purpose) => ['test', 'long', 'bench', 'ready'].includes(purpose);

/** Whether a purpose builds a package, or runs Temporal as a package does. */
const needsTemporalServer = (purpose) =>
  ['package', 'test', 'ready', 'long', 'cluster', 'machines'].includes(purpose);

/** Tests have no route to a Debian mirror. The script knows whether its cached tree is current. */
const machineSteps = (purpose) => (['test', 'ready', 'long', 'machines'].includes(purpose) ? [{
  name: 'Debian 13 machine', after: ['system packages', 'npm packages'],
  run: runScript('lab/machines/root-tree.ts'),
}] : []);

const libguestfsStep = {
  name: 'libguestfs', after: ['system packages'],
  run: (context) => installSystemPackages({ ...context, purpose: 'files' }),
};

const libvirtMachineStep = {
  name: 'Debian 13 with libvirt', after: ['system packages', 'npm packages'],
  run: runScript('lab/machines/libvirt-tree.ts'),
};

const scenarioSteps = new Map([
  ['libvirt', libvirtMachineStep],
  ['ransomware', libguestfsStep],
  ['cloud-recovery', {
    name: 'BIND', after: ['system packages'],
    run: (context) => installSystemPackages({ ...context, purpose: 'dns' }),
  }],
  ['pool', {
    name: 'BIND, HAProxy and wrk', after: ['system packages'],
    run: (context) => installSystemPackages({ ...context, purpose: 'pool' }),
  }],
  ['incident', {
    name: 'blackbox exporter', after: ['system packages'],
    run: (context) => installSystemPackages({ ...context, purpose: 'outages' }),
  }],
]);

const demoSteps = (args) =>
  args.flatMap((arg) => scenarioSteps.get(arg.replace(/^--scenario=/, '')) ?? []);

const libvirtStep = {
  name: 'libvirt', after: ['system packages'],
  run: (context) => installSystemPackages({ ...context, purpose: 'libvirt' }),
};

const peersStep = {
  name: 'etcd, iperf3 and libfabric', after: ['system packages'],
  run: (context) => installSystemPackages({ ...context, purpose: 'peers' }),
};

const storeStep = (store) => storeSteps.find(({ name }) => name === `store ${store}`);

/** Two campaigns that install it on first use would remove each other's files. */
const faultSteps = (args) =>
  (args[0] === 'recovery' && !args.some((arg) => /^(--list|--help|-h)$/.test(arg))
    ? [storeStep('seaweedfs')] : []);

const benchSteps = (args) => [
  ...args[0] === 'cloud-types' ? [storeStep('moto')] : [],
  ...['group', 'link', 'rdma'].includes(args[0]) ? [peersStep] : [],
  ...args.some((arg) => arg.includes('libvirt-tls')) ? [libvirtStep] : [],
  ...args.includes('libvirt-backup') ? [libvirtMachineStep] : [],
];

const guestCopyTests = ['guests/adopted', 'guests/copies'];

/** What isolated long tests would otherwise fetch from a Debian mirror on first use. */
const mirrorSteps = [
  {
    ...libguestfsStep,
    tests: ['console/protection', 'guest-files', 'ransomware-demo', ...guestCopyTests],
  },
  {
    ...libvirtMachineStep,
    tests: [
      'libvirt-histories', 'libvirt/demo', 'libvirt/return', 'libvirt/apparmor', 'console/libvirt',
    ],
  },
  {
    name: 'Debian 13 with libguestfs', after: ['system packages', 'npm packages'],
    tests: ['machines-files', 'console/packaged'],
    run: runScript('lab/machines/libguestfs-tree.ts'),
  },
  {
    name: 'SoftHSM for Debian 13', after: ['system packages', 'npm packages'],
    tests: ['machines-keys'], run: runScript('lab/machines/softhsm-packages.ts'),
  },
  {
    name: 'Debian 13 kernel', after: ['system packages', 'npm packages'],
    tests: ['machines-kvm', 'libvirt/apparmor'], run: runScript('lab/machines/emulated/kernel.ts'),
  },
  {
    name: 'Debian guest', after: ['guest image'],
    tests: ['cloud-debian', 'libvirt-debian', 'dns/plans', 'console/addresses', ...guestCopyTests],
    run: runScript('lab/debian-guest/image.ts'),
  },
];

const releasedProgramsStep = {
  name: 'programs of release 0.2.0', after: ['guest image', 'function sandbox'],
  tests: [
    'migration-series', 'offline-migration', 'released-file-transfer', 'shared-volumes',
    'isolated/released-programs',
    ...['package', 'promotion', 'upgrade', 'upgrade-group', 'upgrade-manual']
      .map((name) => `isolated/machines-${name}`),
  ],
  run: runScript('test/support/released-native.ts', 'deeae5f1'),
};

const firstReleaseStep = {
  name: 'programs of release 0.1.0', after: releasedProgramsStep.after, tests: ['release-upgrade'],
  run: runScript('test/support/released-native.ts', '16ff700'),
};

const releasedModulesStep = {
  name: 'npm packages of earlier releases', after: ['zstd binding'],
  tests: [...releasedProgramsStep.tests, ...firstReleaseStep.tests],
  run: runScript('test/support/released-modules.ts'),
};

const longTestSteps = (filters) => [
  ...mirrorSteps.filter(({ tests }) => selectsIsolatedTest(filters, tests)),
  ...[releasedProgramsStep, firstReleaseStep, releasedModulesStep]
    .filter(({ tests }) => selectsLongTest(filters, tests)),
  ...integrationTestSteps(filters),
  ...selectsLongTest(filters, ['training']) ? [trainingStep] : [],
];

/** The simulators need no VM and no system package, except for their native engines. */
const scriptSteps = ['npm packages'];
const compilerSteps = [...scriptSteps, 'kernel', 'tools', 'system packages'];
const addonSteps = [...compilerSteps, 'zstd binding', 'native programs', 'native addon'];
/** Purposes that need only some of the steps. */
const stepsOfPart = {
  sim: (args) =>
    (args.some((arg) => /\b(raft|ledger|gossip)$/.test(arg)) ? addonSteps : scriptSteps),
  attack: () => scriptSteps,
  // Each of its steps does its own set-up.
  release: () => scriptSteps,
  fuzz: () => [...compilerSteps, 'zstd binding'],
  histories: () => addonSteps,
  sdk: () => [...scriptSteps, 'zstd binding'],
  package: () =>
    [...compilerSteps, 'zstd binding', temporalServerStep.name, 'workflow bundle', 'web page'],
};
/** A package comes with everything that is compiled. */
const installedSteps = ['kernel', 'system packages', 'Temporal', 'guest image'];

/**
 * The steps of a purpose, in display order. A step is skipped while the digest of its `inputs` is
 * unchanged and its `outputs` exist; one without inputs checks for itself. `after` names its
 * prerequisites. `args` are those of the program that runs next.
 */
export const stepsFor = ({ purpose, args = [] }) => {
  if (purpose === 'coverage') {
    return [...stepsFor({ purpose: 'test' }), ...args.includes('rust') ? [rustCoverageStep()] : []];
  }
  const names = isCheckout ? stepsOfPart[purpose]?.(args) : installedSteps;
  // These runs need a package or its Temporal server, which the others need not wait for.
  const onMachines = {
    demo: /^(--scenario=)?(machines|control-loss|libvirt)$/, bench: /^(--kvm|libvirt-backup)$/,
    soak: /^(--load=)?mixed$/,
  }[purpose];
  const needsMachines = isCheckout && args.some((arg) => onMachines?.test(arg));
  const steps = allSteps(needsMachines ? 'machines' : purpose)
    .filter(({ name }) => names?.includes(name) ?? true);
  const more = {
    sdk: stepsOfParts, long: longTestSteps, demo: demoSteps, bench: benchSteps, faults: faultSteps,
  }[purpose];
  return [...steps, ...more?.(args.filter((arg) => arg !== '--json')) ?? []];
};

/** A set-up that runs no VM afterwards accepts a kernel without dirty tracking. */
const kernelStep = (purpose) => ({
  name: 'kernel', after: [],
  run: () => `Linux ${checkKernel(release(), platform(), {
    needsTracking: purpose !== null && purpose !== 'package' })}`,
});

const allSteps = (purpose) => [
  kernelStep(purpose),
  {
    name: 'tools', after: ['kernel'],
    run: () => {
      checkTools({ needsGo: purpose === 'histories' || needsTemporalServer(purpose) });
      return 'found';
    },
  },
  {
    name: 'system packages', after: ['kernel', 'tools'],
    run: (context) => installSystemPackages({ purpose, ...context }),
  },
  {
    name: 'npm packages', after: ['tools'],
    inputs: { paths: ['package.json', 'package-lock.json', '.npmrc'], words: [] },
    outputs: ['node_modules/.package-lock.json'],
    run: installNodePackages,
  },
  ...(toolSteps[purpose] ?? []),
  { name: 'zstd binding', after: ['npm packages', 'system packages'], run: buildZstd },
  {
    name: 'Temporal', after: ['system packages'],
    run: async (context) => (await ensureTemporal(context)).source,
  },
  ...(needsTemporalServer(purpose) ? [temporalServerStep] : []),
  {
    name: 'native programs', after: ['system packages'],
    inputs: { paths: ['native'], words: ['programs'] },
    outputs: ['native/target/release/novacron-probe'], run: buildPrograms,
  },
  {
    name: 'native addon', after: ['npm packages', 'native programs'],
    inputs: { paths: ['native'], words: ['addon'] },
    outputs: ['native/generated/novacron.linux-x64-gnu.node'], run: runScript('native/build.mjs'),
  },
  ...functionSteps(purpose),
  ...guestSteps,
  ...(needsSecondQemu(purpose) ? [{
    name: 'QEMU 10 (Debian 13)', after: ['system packages'],
    inputs: { paths: [], words: ['qemu-10', root, '1'] }, outputs: ['.cache/qemu-10/qemu.json'],
    run: unpackQemu,
  }] : []),
  ...machineSteps(purpose),
  ...bundleSteps,
];
