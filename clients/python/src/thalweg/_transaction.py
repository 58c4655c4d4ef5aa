"""Transactions: records in several partitions, and offsets of a group, that count together or not at all."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from typing_extensions import Self

from ._connection import Connection
from ._errors import Error, from_field, log
from ._records import Data, Headers
from ._sender import Delivery, Identity, Sender
from .v1 import group_pb2, transaction_pb2
from .v1.transaction_pb2 import TRANSACTION_OUTCOME_ABORT as ABORT
from .v1.transaction_pb2 import TRANSACTION_OUTCOME_COMMIT as COMMIT

Offsets = Callable[[], group_pb2.CommitOffsetsRequest]
"""Returns the offsets of a transaction, when it has all its records."""

# After so many seconds without a transaction, the id may have expired.
_RENEW_AFTER = 600.0
# After these errors, a new transaction with the same records may succeed.
_TRY_AGAIN = {
    "TRANSACTION_ABORTED",
    "TRANSACTION_TIMED_OUT",
    "INVALID_PRODUCER_EPOCH",
    "OUT_OF_ORDER_SEQUENCE",
    "UNKNOWN_PRODUCER_ID",
    "UNKNOWN_MEMBER",
    "STALE_MEMBER_EPOCH",
    "FENCED_MEMBER_EPOCH",
}


class Transaction:
    """An open transaction."""

    def __init__(self, sender: Sender) -> None:
        self._sender = sender

    def send(
        self,
        topic: str,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
    ) -> Delivery:
        """Adds a record, as `Producer.send` does. If the broker refuses the record, the commit fails."""
        return self._sender.send(topic, value, key, headers, partition, timestamp_ms, self)


class TransactionalProducer:
    """Runs one transaction at a time. A later producer with the same id ends this one: it gets PRODUCER_FENCED.

    The end of a `with` block closes it.
    """

    def __init__(self, connection: Connection, sender: Sender, transactional_id: str, timeout: float) -> None:
        if not transactional_id:
            raise ValueError("the transactional id is empty")
        self._connection, self._sender, self._id = connection, sender, transactional_id
        self._timeout_ms = round(timeout * 1000)
        self._identity: Identity | None = None
        self._used_at = 0.0
        self._is_open = False
        # Threads take turns with their transactions.
        self._turn = threading.RLock()
        # The outcome that the last transaction must still get.
        self._unsettled: transaction_pb2.TransactionOutcome | None = None

    def transaction(self) -> AbstractContextManager[Transaction]:
        """Begins a transaction. The end of the `with` block commits it, and an exception aborts it.

        If the commit raises `Error` with `maybe_written`, the outcome is unknown. Otherwise nothing counts.
        """
        return self._transaction(None)

    @contextmanager
    def _transaction(self, offsets: Offsets | None) -> Iterator[Transaction]:
        with self._turn:
            transaction = self._begin()
            try:
                yield transaction
            except BaseException:
                self._abort()
                raise
            self._commit(offsets)

    def _deadline(self) -> float:
        return time.monotonic() + self._sender.timeout

    def _renew(self) -> Identity:
        """Gets the next identity. The request names the current one, so it never fences a successor."""
        self._identity = self._sender.init_producer(self._identity, self._deadline(), self._timeout_ms)
        self._used_at = time.monotonic()
        return self._identity

    def _prepare(self) -> Identity:
        """Ends the last transaction if necessary, and returns the identity for the next one."""
        try:
            self._settle()
        except Error as error:
            error.maybe_written = False
            raise
        return self._identity if self._identity and time.monotonic() - self._used_at < _RENEW_AFTER else self._renew()

    def _begin(self) -> Transaction:
        if self._is_open:
            raise RuntimeError("this producer has an open transaction")
        transaction = Transaction(self._sender)
        self._sender.begin_transaction(self._prepare(), transaction)
        self._is_open, self._unsettled = True, ABORT
        return transaction

    def _flush(self) -> Error | None:
        self._is_open = False
        return self._sender.end_transaction()

    def _commit(self, offsets: Offsets | None) -> None:
        try:
            if failure := self._flush():
                raise failure
            if offsets:
                self._add_offsets(offsets())
            self._unsettled = COMMIT
            self._end()
        except Error as error:
            # With the last two codes, the coordinator may have forgotten an earlier attempt.
            is_unknown = error.retriable or error.code in ("PRODUCER_FENCED", "UNKNOWN_TRANSACTIONAL_ID", "CLOSED")
            error.maybe_written = self._unsettled == COMMIT and is_unknown
            error.retriable = error.retriable or error.code in _TRY_AGAIN
            if not error.maybe_written:
                self._unsettled = ABORT
                self._abort()
            raise

    def _abort(self) -> None:
        self._flush()
        try:
            self._settle()
        except Error as error:
            log.warning("cannot abort the transaction of %s; it ends after its timeout: %s", self._id, error)

    def _settle(self) -> None:
        try:
            if self._unsettled:
                self._end()
        except Error as error:
            if error.retriable:
                raise
            self._renew()
            self._unsettled = None

    def _end(self) -> None:
        assert self._identity
        request = transaction_pb2.EndTransactionRequest(transactional_id=self._id, outcome=self._unsettled)
        request.producer_id, request.producer_epoch = self._identity
        method, response = "TransactionService/EndTransaction", transaction_pb2.EndTransactionResponse
        answer = self._connection.call(method, request, response, self._deadline())
        self._identity, self._unsettled = (answer.producer_id, answer.producer_epoch), None
        self._used_at = time.monotonic()

    def _add_offsets(self, offsets: group_pb2.CommitOffsetsRequest) -> None:
        assert self._identity
        request = transaction_pb2.AddOffsetsRequest(transactional_id=self._id, commit=offsets)
        request.producer_id, request.producer_epoch = self._identity
        method, response = "TransactionService/AddOffsets", transaction_pb2.AddOffsetsResponse
        for result in self._connection.call(method, request, response, self._deadline()).results:
            if result.HasField("error"):
                raise from_field(result.error)

    def close(self) -> None:
        """Refuses further records. A transaction ends with its `with` block."""
        with self._turn:
            self._sender.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
