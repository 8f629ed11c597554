import { checkModels } from './configurations.ts';

checkModels('VmSites');
