"""Verify an RS256 token, and print its header and its claims as one JSON object.

Usage: verify_token.py TOKEN_FILE JWKS_FILE
"""

import base64
import hashlib
import json
import sys
from pathlib import Path

# The DER prefix that names SHA-256 in a PKCS #1 v1.5 signature (RFC 8017, section 9.2).
SHA256_PREFIX = bytes.fromhex("3031300d060960864801650304020105000420")


def decode(text: str) -> bytes:
    """Decode URL-safe Base64 without padding."""
    return base64.urlsafe_b64decode(text + "==")


header, claims, signature = Path(sys.argv[1]).read_text().split(".")
fields = json.loads(decode(header)) | json.loads(decode(claims))
(key,) = (key for key in json.loads(Path(sys.argv[2]).read_text())["keys"] if key["kid"] == fields["kid"])
signed, exponent, modulus = (int.from_bytes(decode(text)) for text in (signature, key["e"], key["n"]))
size = len(decode(key["n"]))
digest = b"\0" + SHA256_PREFIX + hashlib.sha256(f"{header}.{claims}".encode()).digest()
if pow(signed, exponent, modulus).to_bytes(size) != b"\0\1" + digest.rjust(size - 2, b"\xff"):
    sys.exit(f"the key {key['kid']} did not sign the token")
print(json.dumps(fields))
