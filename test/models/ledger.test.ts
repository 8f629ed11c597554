import { checkModels } from './configurations.ts';

checkModels('VmLedger');
