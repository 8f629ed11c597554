/** The startup script of the VM that copies a disk into Cloud Storage. */

export const exportDevice = 'novacron-export';
export const failureMark = 'novacron-export-failed';

/**
 * The object holds each piece that is not all zeros, compressed; then the index, as JSON rows of
 * piece number, offset, length and SHA-256; then the index's length in 8 bytes. The VM needs no
 * service account, because the upload URL authorises this one object.
 */
export const exportScript = (uploadUrl: string, pieceBytes: number): string => `#!/usr/bin/python3
import hashlib, http.client, json, time, urllib.parse, zlib

url = urllib.parse.urlsplit(${JSON.stringify(uploadUrl)})
Connection = http.client.HTTPSConnection if url.scheme == 'https' else http.client.HTTPConnection
CHUNK = 32 << 20
pending, stored = bytearray(), 0

def send(is_last):
    global stored
    failures = 0
    while is_last or len(pending) >= CHUNK:
        body = bytes(pending if is_last else pending[:CHUNK])
        end = stored + len(body)
        span = f'bytes {stored}-{end - 1}/{end if is_last else "*"}'
        try:
            connection = Connection(url.netloc, timeout=120)
            connection.request('PUT', f'{url.path}?{url.query}', body, {'Content-Range': span})
            answer = connection.getresponse()
            if answer.status in (200, 201):
                return
            if answer.status != 308:
                raise OSError(f'Cloud Storage answered {answer.status}')
            confirmed = int(answer.getheader('Range', '0-0').split('-')[1])
            confirmed += confirmed > 0
            del pending[:confirmed - stored]
            stored = confirmed
        except (OSError, http.client.HTTPException):
            failures += 1
            if failures == 10:
                raise
            time.sleep(0.2 * 2 ** failures)

try:
    index, zeros = [], bytes(${pieceBytes})
    with open('/dev/disk/by-id/google-${exportDevice}', 'rb') as disk:
        for number, data in enumerate(iter(lambda: disk.read(len(zeros)), b'')):
            if data != zeros:
                piece, digest = zlib.compress(data, 1), hashlib.sha256(data).hexdigest()
                index.append([number, stored + len(pending), len(piece), digest])
                pending += piece
                send(False)
    text = json.dumps(index).encode()
    pending += text + len(text).to_bytes(8, 'big')
    send(True)
except Exception as error:
    print('${failureMark}:', error, flush=True)
`;
