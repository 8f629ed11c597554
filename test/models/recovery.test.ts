import { checkModels } from './configurations.ts';

checkModels('VmRecovery');
