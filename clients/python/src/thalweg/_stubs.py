"""A channel for generated stubs that uses the connection and the credentials of a client."""

from functools import partialmethod
from typing import Any

import grpc

from ._connection import Connection


class StubChannel:
    """Has the methods of `grpc.Channel` that stubs use."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def _method(self, kind: str, *args: Any, **kwargs: Any) -> _Method:
        return _Method(self._connection, kind, args, kwargs)

    unary_unary = partialmethod(_method, "unary_unary")
    unary_stream = partialmethod(_method, "unary_stream")
    stream_unary = partialmethod(_method, "stream_unary")
    stream_stream = partialmethod(_method, "stream_stream")


class _Method:
    """Makes each call on the client's current channel."""

    def __init__(self, connection: Connection, kind: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self._connection, self._kind, self._args, self._kwargs = connection, kind, args, kwargs

    def _call(self, how: str, request: object, timeout: float | None = None, metadata: Any = None, **more: Any) -> Any:
        connection = self._connection
        link = connection.link()
        method = getattr(link.channel, self._kind)(*self._args, **self._kwargs)
        if timeout is None and self._kind == "unary_unary":
            timeout = connection.timeout
        try:
            return getattr(method, how)(request, timeout, (*(metadata or ()), *connection.identity()), **more)
        except grpc.RpcError as status:
            raise connection.failed(link, status) from status

    __call__ = partialmethod(_call, "__call__")
    with_call = partialmethod(_call, "with_call")
    future = partialmethod(_call, "future")
