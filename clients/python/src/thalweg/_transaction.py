"""Transactions: records in several partitions, and offsets of a group, that count together or not at all."""

import math
import os
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Self, Unpack

from ._connection import Connection
from ._delivery import Delivery
from ._durations import Timeout, to_seconds
from ._errors import Error, copy, from_field, log
from ._options import SendOptions
from ._records import Data, Headers, Message, to_messages
from ._sender import Identity, Sender
from ._waiting import Cancelled, cancellable, deadline_in, holding, now, wait
from .v1 import group_pb2, transaction_pb2
from .v1.transaction_pb2 import TRANSACTION_OUTCOME_ABORT as ABORT
from .v1.transaction_pb2 import TRANSACTION_OUTCOME_COMMIT as COMMIT

Offsets = Callable[[], group_pb2.CommitOffsetsRequest]
"""Returns the offsets of a transaction, when it has all its records."""

# After so many seconds without a transaction, the id may have expired.
_RENEW_AFTER = 600.0
# An abort waits only so many seconds. The next transaction repeats it, or the cluster's timeout ends the transaction.
_ABORT_TIMEOUT = 3.0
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


def is_transient(cause: BaseException) -> bool:
    """Whether a new transaction may succeed after this failure. A missing topic would fail each further one too."""
    return isinstance(cause, Error) and cause.retriable and cause.code != "UNKNOWN_TOPIC"


class Transaction:
    """An open transaction."""

    def __init__(self, sender: Sender, owner: object) -> None:
        self._sender = sender
        # The thread or task that has begun it.
        self._owner = owner
        # One entry for each `send` that has not returned. Lists need no lock.
        self._sending: list[None] = []
        # The error for the commit, once a `send` has failed.
        self._failure: Error | None = None

    def send(
        self,
        topic: str,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
        **options: Unpack[SendOptions],
    ) -> Delivery:
        """Adds a record, as `Producer.send` does. If it raises, or the broker refuses the record, the commit fails."""
        self._sending.append(None)
        try:
            return self._sender.send(topic, value, key, headers, partition, timestamp_ms, options, (), self)
        except BaseException as failure:
            self._note(failure)
            raise
        finally:
            self._sending.pop()

    def send_all(
        self,
        topic: str,
        records: Iterable[Data | Message],
        *,
        expected_offset: int,
        key: Data = None,
        partition: int | None = None,
    ) -> Delivery:
        """Adds records, as `Producer.send_all` does. After a conflict, the commit fails."""
        self._sending.append(None)
        try:
            (value, key, headers, timestamp_ms), *rest = to_messages(records, key, expected_offset)
            options = SendOptions(expected_offset=expected_offset)
            return self._sender.send(topic, value, key, headers, partition, timestamp_ms, options, rest, self)
        except BaseException as failure:
            self._note(failure)
            raise
        finally:
            self._sending.pop()

    def _note(self, cause: BaseException) -> None:
        """Remembers the first failure of a `send`."""
        if not self._failure:
            text = f"a send has failed: {type(cause).__name__}: {cause}"
            self._failure = Error("TRANSACTION_ABORTED", text, is_transient(cause))
            self._failure.__cause__ = cause

    def _check_complete(self) -> None:
        """Fails if the transaction lacks a record."""
        if self._sending:
            raise RuntimeError("transaction.send was not awaited, or has not returned; the transaction is aborted")
        if self._failure:
            raise self._failure


class TransactionalProducer:
    """Runs one transaction at a time. A later producer with the same id ends this one: it gets PRODUCER_FENCED.

    The end of a `with` block closes it.
    """

    def __init__(self, connection: Connection, sender: Sender, transactional_id: str, timeout: timedelta) -> None:
        if not transactional_id:
            raise ValueError("the transactional id is empty")
        self._connection, self._sender, self._id = connection, sender, transactional_id
        self._timeout_ms = round(to_seconds("transaction_timeout", timeout) * 1000)
        self._identity: Identity | None = None
        self._used_at = 0.0
        self._open: Transaction | None = None
        self._is_closed = False
        # Guards the two fields above.
        self._lock = threading.Lock()
        # Held from the beginning of a transaction to its end, which can be in another thread.
        self._turn = threading.Lock()
        # The outcome that the last transaction must still get.
        self._unsettled: transaction_pb2.TransactionOutcome | None = None
        # When and why the last transaction could not begin.
        self._failed_start: tuple[float, Error] | None = None
        # The process that has used it.
        self._pid: int | None = None

    @contextmanager
    def transaction(self) -> Iterator[Transaction]:
        """Begins a transaction. The end of the `with` block commits it, and an exception aborts it.

        If the commit raises `Error` with `maybe_written`, the outcome is unknown. Otherwise nothing counts.
        """
        transaction = self._begin(threading.get_ident(), now())
        try:
            yield transaction
        except BaseException:
            self._abort(transaction)
            raise
        self._commit(transaction, None)

    def _deadline(self) -> float:
        return now() + self._sender.timeout

    def _check_usable(self) -> None:
        self._pid = self._pid or os.getpid()
        if self._pid != os.getpid():
            raise Error("CLOSED", "the producer was used before a fork; give each process its own transactional id")
        if self._is_closed:
            raise Error("CLOSED", "the producer is closed")

    def _renew(self, deadline: float) -> Identity:
        """Gets the next identity. The request names the current one, so it never fences a successor."""
        self._identity = self._sender.init_producer(self._identity, deadline, self._timeout_ms)
        self._used_at = now()
        return self._identity

    def _prepare(self, began: float) -> Identity:
        """Ends the last transaction if necessary, and returns the identity for the next one. It needs the turn."""
        self._check_usable()
        if self._failed_start and self._failed_start[0] > began:
            # Calls at the same time share one wait.
            raise copy(self._failed_start[1])
        try:
            self._settle(self._deadline())
            is_fresh = now() - self._used_at < _RENEW_AFTER
            return self._identity if self._identity and is_fresh else self._renew(self._deadline())
        except Error as error:
            error.maybe_written = False
            self._failed_start = None if isinstance(error, Cancelled) else (now(), copy(error))
            raise

    def _take_over(self) -> None:
        """Ends a transaction of an earlier process with this id."""
        self._check_usable()
        with holding(self._turn):
            self._prepare(now())

    def _check_not_nested(self, owner: object) -> None:
        if (transaction := self._open) and transaction._owner == owner:
            raise RuntimeError("this producer has an open transaction")

    def _begin(self, owner: object, began: float) -> Transaction:
        self._check_usable()
        self._check_not_nested(owner)
        wait(lambda seconds: self._turn.acquire(timeout=seconds))
        try:
            identity, transaction = self._prepare(began), Transaction(self._sender, owner)
            with self._lock:
                self._check_usable()
                self._sender.begin_transaction(identity, transaction)
                self._open, self._unsettled = transaction, ABORT
        except BaseException:
            self._turn.release()
            raise
        return transaction

    def _claim(self, transaction: Transaction) -> bool:
        """Returns whether the caller must end the transaction and release the turn. `close` may have done that."""
        with self._lock:
            if self._open is not transaction or self._pid != os.getpid():
                return False
            self._open = None
            return True

    def _commit(self, transaction: Transaction, offsets: Offsets | None) -> None:
        if not self._claim(transaction):
            raise Error("CLOSED", "the producer was closed, which has aborted the transaction")
        try:
            transaction._check_complete()
            self._sender.end_transaction()
            if failure := self._sender.flush(math.inf):
                raise copy(failure)
            if offsets:
                self._add_offsets(offsets())
            self._unsettled = COMMIT
            self._end(self._deadline())
        except Error as error:
            # With the last two codes, the coordinator may have forgotten an earlier attempt.
            is_unknown = error.retriable or error.code in ("PRODUCER_FENCED", "UNKNOWN_TRANSACTIONAL_ID", "CLOSED")
            error.maybe_written = self._unsettled == COMMIT and is_unknown
            if error is not transaction._failure:
                error.retriable = error.retriable or error.code in _TRY_AGAIN
            if not error.maybe_written:
                self._unsettled = ABORT
            raise
        finally:
            self._release()

    def _abort(self, transaction: Transaction, deadline: float = math.inf) -> None:
        if self._claim(transaction):
            self._release(deadline)

    def _release(self, deadline: float = math.inf) -> None:
        """Aborts the transaction unless it has another outcome, and lets the next one begin."""
        try:
            if self._unsettled == ABORT:
                self._sender.end_transaction()
                self._sender.give_up(Error("TRANSACTION_ABORTED", "the transaction was aborted"))
                with cancellable(None):
                    self._settle(min(now() + _ABORT_TIMEOUT, deadline))
        except Error as error:
            log.warning("cannot abort the transaction of %s; it ends after its timeout: %s", self._id, error)
        finally:
            self._turn.release()

    def _settle(self, deadline: float) -> None:
        try:
            if self._unsettled:
                self._end(deadline)
        except Error as error:
            if error.retriable or error.code == "CLOSED":
                raise
            self._renew(deadline)
            self._unsettled = None

    def _end(self, deadline: float) -> None:
        assert self._identity
        request = transaction_pb2.EndTransactionRequest(transactional_id=self._id, outcome=self._unsettled)
        request.producer_id, request.producer_epoch = self._identity
        method, response = "TransactionService/EndTransaction", transaction_pb2.EndTransactionResponse
        answer = self._connection.call(method, request, response, deadline)
        self._identity, self._unsettled = (answer.producer_id, answer.producer_epoch), None
        self._used_at = now()

    def _add_offsets(self, offsets: group_pb2.CommitOffsetsRequest) -> None:
        assert self._identity
        request = transaction_pb2.AddOffsetsRequest(transactional_id=self._id, commit=offsets)
        request.producer_id, request.producer_epoch = self._identity
        method, response = "TransactionService/AddOffsets", transaction_pb2.AddOffsetsResponse
        for result in self._connection.call(method, request, response, self._deadline()).results:
            if result.HasField("error"):
                raise from_field(result.error)

    def close(self, timeout: Timeout | None = None) -> None:
        """Aborts an open transaction, and refuses further ones. Waits up to `timeout` for a running commit."""
        if self._pid not in (None, os.getpid()):
            return
        deadline = deadline_in(timeout)
        with self._lock:
            self._is_closed, transaction = True, self._open
        if transaction:
            log.warning("closing aborts the open transaction of %s", self._id)
            self._abort(transaction, deadline)
        if wait(lambda seconds: self._turn.acquire(timeout=seconds), deadline):
            self._turn.release()
        self._sender.close(deadline)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
