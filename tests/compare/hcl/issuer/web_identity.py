"""A proxy for moto that verifies web identity tokens, and records the role behind each request.

Moto itself accepts any token for any role. It does send a session's requests to the account of the session's role.
"""

import base64
import fnmatch
import json
import re
import ssl
import time
import urllib.parse
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3  # type: ignore[import-untyped]
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from services import READ_OPERATION, Handler, Moto, Response, Services, response
from wrappers.lab import WAIT_SECONDS, CheckFailed, expect

AUDIENCE = "sts.amazonaws.com"
REGION = "us-east-1"
# The role of the trial's own requests, and of a user's credentials.
USER = "user"


def role_arn(account: str, role: str) -> str:
    return f"arn:aws:iam::{account}:role/{role}"


def decode(part: str) -> bytes:
    return base64.urlsafe_b64decode(part + "==")


@dataclass(frozen=True)
class Session:
    role: str
    subject: str


@dataclass(frozen=True)
class Request:
    session: Session
    service: str
    operation: str

    @property
    def is_write(self) -> bool:
        return not READ_OPERATION.fullmatch(self.operation)


class Aws(Services):
    def __init__(self, moto: Moto, issuer: str, ca: Path) -> None:
        super().__init__(moto, None)
        self.RequestHandlerClass = RecordingHandler
        self.replays = False
        self.issuer = issuer
        self.tls = ssl.create_default_context(cafile=ca)
        # The pattern of the subjects that each role trusts.
        self.trust: dict[str, str] = {}
        # By access key.
        self.sessions: dict[str, Session] = {}
        self.requests: list[Request] = []
        self.refusals: list[str] = []

    def variables(self) -> dict[str, str]:
        """Directs a program's requests here. As the program's proxy, this server refuses those for other hosts."""
        return {
            "AWS_ENDPOINT_URL": self.url,
            # The provider exchanges the token before it reads the general variable.
            "AWS_ENDPOINT_URL_STS": self.url,
            "HTTPS_PROXY": self.url,
            "NO_PROXY": "127.0.0.1",
        }

    def download(self, url: str) -> Any:
        with urllib.request.urlopen(url, context=self.tls, timeout=WAIT_SECONDS) as reply:
            return json.load(reply)

    def verify(self, token: str, role: str) -> str:
        """Returns the token's subject, if the token may assume the role."""
        signed, _, signature = token.rpartition(".")
        header, claims = (json.loads(decode(part)) for part in signed.split("."))
        discovery = self.download(f"{self.issuer}/.well-known/openid-configuration")
        [key] = [it for it in self.download(discovery["jwks_uri"])["keys"] if it["kid"] == header["kid"]]
        expect(header["alg"], "RS256", "the algorithm")
        public_key = rsa.RSAPublicNumbers(int.from_bytes(decode(key["e"])), int.from_bytes(decode(key["n"])))
        public_key.public_key().verify(decode(signature), signed.encode(), padding.PKCS1v15(), hashes.SHA256())
        expect((claims["iss"], discovery["issuer"]), (self.issuer, self.issuer), "the issuer")
        expect(claims["aud"], AUDIENCE, "the audience")
        expect(claims["nbf"] <= time.time() < claims["exp"], True, "whether the token is current")
        if not fnmatch.fnmatchcase(claims["sub"], self.trust.get(role, "")):
            raise CheckFailed(f"{role} does not trust {claims['sub']}")
        return str(claims["sub"])

    def user(self, account: str) -> dict[str, str]:
        """Returns the variables with a user's credentials for the account."""
        sts = boto3.Session("testing", "testing", region_name=REGION).client("sts", endpoint_url=self.moto_url())
        keys = sts.assume_role(RoleArn=role_arn(account, USER), RoleSessionName=USER)["Credentials"]
        self.sessions[keys["AccessKeyId"]] = Session(role_arn(account, USER), USER)
        return self.variables() | {
            "AWS_ACCESS_KEY_ID": keys["AccessKeyId"],
            "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"],
            "AWS_SESSION_TOKEN": keys["SessionToken"],
        }

    def client(self, account: str, service: str) -> Any:
        """Returns a client whose requests are not recorded."""
        env = self.user(account)
        session = boto3.Session(env["AWS_ACCESS_KEY_ID"], env["AWS_SECRET_ACCESS_KEY"], region_name=REGION)
        return session.client(service, endpoint_url=self.moto_url())

    def moto_url(self) -> str:
        return f"http://127.0.0.1:{self.moto.port}"

    def take_requests(self) -> list[Request]:
        """Returns the requests since the last call."""
        requests, self.requests = self.requests, []
        return requests


class RecordingHandler(Handler):
    server: Aws

    def forward(self, body: bytes) -> Response:
        operation = self.operation(body)
        if operation == "AssumeRoleWithWebIdentity":
            return self.assume_role(body)
        scope = re.search(r"Credential=(\w+)/\d+/[\w-]+/([\w-]+)/", self.headers.get("Authorization", ""))
        if not scope or scope[1] not in self.server.sessions:
            return self.refuse(f"{operation} has no session")
        self.server.requests.append(Request(self.server.sessions[scope[1]], scope[2], operation))
        return super().forward(body)

    def assume_role(self, body: bytes) -> Response:
        form = dict(urllib.parse.parse_qsl(body.decode()))
        try:
            session = Session(form["RoleArn"], self.server.verify(form["WebIdentityToken"], form["RoleArn"]))
        except (CheckFailed, InvalidSignature, KeyError, ValueError) as error:
            return self.refuse(str(error) or type(error).__name__)
        reply = super().forward(body)
        [key] = re.findall(r"<AccessKeyId>(\w+)<", base64.b64decode(reply["body_base64"]).decode())
        self.server.sessions[key] = session
        return reply

    def refuse(self, reason: str) -> Response:
        self.server.refusals.append(reason)
        error = f"<Error><Type>Sender</Type><Code>AccessDenied</Code><Message>{reason}</Message></Error>"
        return response(403, f"<ErrorResponse>{error}</ErrorResponse>".encode(), {"Content-Type": "text/xml"})
