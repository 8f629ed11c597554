"""Seals standard input in a TPM 2.0 (`seal`), or prints what such a blob holds (`unseal`)."""
import os
import sys

TPM = os.open("/dev/tpmrm0", os.O_RDWR)
OWNER = bytes.fromhex("40000001")
EMPTY_PASSWORD = bytes.fromhex("00000009 40000009 0000 00 0000")
# An AES key that the TPM derives from its storage seed, and a sealed data object below it.
PARENT = bytes.fromhex("0025 000b 00030472 0000 0006 0080 0043 0000")
SEALED = bytes.fromhex("0008 000b 00000452 0000 0010 0000")


def sized(data: bytes) -> bytes:
    return len(data).to_bytes(2, "big") + data


def after_sized(data: bytes, at: int) -> int:
    return at + 2 + int.from_bytes(data[at : at + 2], "big")


def call(code: int, handle: bytes, parameters: bytes) -> bytes:
    body = code.to_bytes(4, "big") + handle + EMPTY_PASSWORD + parameters
    os.write(TPM, b"\x80\x02" + (len(body) + 6).to_bytes(4, "big") + body)
    reply = os.read(TPM, 4096)
    if any(reply[6:10]):
        sys.exit(f"command {code:#x} failed with {reply[6:10].hex()}")
    return reply[10:]


def creation(secret: bytes, template: bytes) -> bytes:
    return sized(sized(b"") + sized(secret)) + sized(template) + bytes(6)


parent = call(0x131, OWNER, creation(b"", PARENT))[:4]
given = sys.stdin.buffer.read()
if sys.argv[1] == "seal":
    created = call(0x153, parent, creation(given, SEALED))
    sys.stdout.buffer.write(created[4 : after_sized(created, after_sized(created, 4))])
else:
    unsealed = call(0x15E, call(0x157, parent, given)[:4], b"")
    sys.stdout.buffer.write(unsealed[6 : after_sized(unsealed, 4)])
