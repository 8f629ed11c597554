/** How the database of a control machine tells the host runner about its health. */

/** The unit's runtime directory, which also has PostgreSQL's socket. */
export const databaseRunDir = '/run/novacron-database';
/** Holds the problem as text, or nothing. systemd removes it when the unit stops. */
export const databaseHealthPath = `${databaseRunDir}/problem`;
/** Name of the host's check. */
export const databaseCheck = 'database';
