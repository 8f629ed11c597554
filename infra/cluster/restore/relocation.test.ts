import { expect, it } from 'vitest';
import { relocated } from './relocation.ts';

const moving = (from: string, to: string, name = 'h1') => ({
  from: { name, address: from }, to: { name: 'h4', address: to },
  paths: new Map([['/etc/novacron', '/srv/nc/etc'], ['/etc/novacron/secret', '/srv/nc/etc/api/secret']]),
});

it("moves the machine's addresses, paths and certificates, and nothing that only resembles them", () => {
  expect(relocated(moving('192.0.2.1', '2001:db8::4'), {
    temporal: { address: '192.0.2.1:7430', uiUrl: 'https://192.0.2.1:7444/' },
    ledger: { address: '192.0.2.7', port: 7400, others: [{ address: '192.0.2.8', port: 7400 }] },
    listen: { address: '192.0.2.1', port: 7443 }, hook: 'https://192.0.2.11:7443/a', url: 'https://vms.example.net:7443',
    paths: ['/etc/novacron/control/control-h1-key.pem', '/etc/novacron/secret', '/etc/novacron2/web-h1.pem'],
  })).toEqual({
    temporal: { address: '[2001:db8::4]:7430', uiUrl: 'https://[2001:db8::4]:7444/' },
    ledger: { address: '2001:db8::4', port: 7400, others: [] },
    listen: { address: '2001:db8::4', port: 7443 }, hook: 'https://192.0.2.11:7443/a', url: 'https://vms.example.net:7443',
    paths: ['/srv/nc/etc/control/control-h4-key.pem', '/srv/nc/etc/api/secret', '/etc/novacron2/web-h1.pem'],
  });
});

it('never opens a loopback listener of a machine that was on loopback', () => {
  const config = { api: { address: '127.0.0.1', port: 7480 }, upstream: 'http://127.0.0.1:8233' };
  expect(relocated(moving('127.0.0.1', '192.0.2.4'), { ...config, web: { address: '127.0.0.1', port: 7443 } }))
    .toEqual({ ...config, web: { address: '192.0.2.4', port: 7443 } });
});

it("keeps the API server's certificate apart from that of a machine named api", () => {
  expect(relocated(moving('192.0.2.1', '192.0.2.4', 'api'), ['/etc/novacron/api/operator-api.pem', '/etc/novacron/operator/operator-api.pem']))
    .toEqual(['/srv/nc/etc/api/operator-api.pem', '/srv/nc/etc/operator/operator-h4.pem']);
});
