/** The navigation, and the page of each URL fragment. */
import type { ComponentType } from 'preact';
import type { Id } from './operations.ts';
import { ConsolePage, LogsPage, ScreenPage } from './pages/console.tsx';
import { DrillPage, DrillsPage } from './pages/drills.tsx';
import { EmailPage } from './pages/email.tsx';
import { HostPage } from './pages/host.tsx';
import { MigrationPage, MigrationsPage } from './pages/migrations.tsx';
import { OverviewPage } from './pages/overview.tsx';
import { ProtectionPage } from './pages/protection.tsx';
import { RolloutPage, RolloutsPage } from './pages/rollouts.tsx';
import { VmPage, VmsPage } from './pages/vms.tsx';

export interface Section {
  readonly label: string;
  /** `#/LINK` shows `List`. */
  readonly link: string;
  readonly List: ComponentType;
  /** It is offered to those who may call this operation. */
  readonly needs: Id;
  /** The pages of `#/PATH/ID`. */
  readonly paths?: Readonly<Record<string, ComponentType<{ id: string }>>>;
}

export const groups: Readonly<Record<string, readonly Section[]>> = {
  Cluster: [
    { label: 'Overview', link: 'overview', List: OverviewPage, needs: 'getStatus',
      paths: { hosts: HostPage } },
    { label: 'VMs', link: 'vms', List: VmsPage, needs: 'listVms',
      paths: { vms: VmPage, console: ConsolePage, screen: ScreenPage, logs: LogsPage } },
    { label: 'Migrations', link: 'migrations', List: MigrationsPage, needs: 'listMigrations',
      paths: { migrations: MigrationPage } },
  ],
  Recovery: [
    { label: 'Protection', link: 'protection', List: ProtectionPage, needs: 'listProtections' },
    { label: 'Drills', link: 'drills', List: DrillsPage, needs: 'listDrills',
      paths: { drills: DrillPage } },
  ],
  Administration: [
    { label: 'Rollouts', link: 'rollouts', List: RolloutsPage, needs: 'listRollouts',
      paths: { rollouts: RolloutPage } },
    { label: 'E-mail', link: 'email', List: EmailPage, needs: 'getEmail' },
  ],
};
