"""Connects to a broker. Two environment variables, which the command line uses too, turn on TLS and send a token:

- THALWEG_TLS_CA_FILE: a PEM file with the certificate of the CA that signed the broker's certificate
- THALWEG_TOKEN_FILE: a file with a token, for clusters with access control
"""

import os
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc

LOOPBACK = r"(localhost|127\.\d+\.\d+\.\d+|\[::1\]):\d+"


def connect(endpoint: str, options: Sequence[tuple[str, Any]] = ()) -> grpc.Channel:
    if ca_file := os.environ.get("THALWEG_TLS_CA_FILE"):
        credentials = grpc.ssl_channel_credentials(Path(ca_file).read_bytes())
        channel = grpc.secure_channel(endpoint, credentials, options)
    else:
        channel = grpc.insecure_channel(endpoint, options)
    if token_file := os.environ.get("THALWEG_TOKEN_FILE"):
        is_allowed = os.environ.get("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS") == "true"
        if not (ca_file or is_allowed or re.fullmatch(LOOPBACK, endpoint)):
            raise ValueError(
                "without TLS, everyone on the network could read the token; "
                "set THALWEG_TLS_CA_FILE, or THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true"
            )
        channel = grpc.intercept_channel(channel, SendToken(Path(token_file)))
    return channel


@dataclass
class CallDetails(grpc.ClientCallDetails):
    """The fields that gRPC documents for its base class, which has no constructor."""

    method: str
    timeout: float | None
    metadata: Sequence[tuple[str, str | bytes]] | None
    credentials: grpc.CallCredentials | None
    wait_for_ready: bool | None
    compression: grpc.Compression | None


class SendToken(
    grpc.UnaryUnaryClientInterceptor, grpc.UnaryStreamClientInterceptor, grpc.StreamStreamClientInterceptor
):
    """Adds the token to each call. With TLS, grpc.access_token_call_credentials can do this too."""

    def __init__(self, file: Path) -> None:
        self.file = file

    def intercept(self, continuation: Callable[..., Any], call: grpc.ClientCallDetails, request: Any) -> Any:
        # Tokens can expire. Reading the file for each call uses a renewed token at once.
        token = self.file.read_text().strip()
        metadata = [*(call.metadata or []), ("authorization", f"Bearer {token}")]
        details = CallDetails(
            call.method, call.timeout, metadata, call.credentials, call.wait_for_ready, call.compression
        )
        return continuation(details, request)

    intercept_unary_unary = intercept_unary_stream = intercept_stream_stream = intercept
