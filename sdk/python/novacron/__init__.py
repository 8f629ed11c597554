"""Client for NovaCron's HTTP API. `api` and `models` are generated from its OpenAPI document."""

import math
import time
from collections.abc import Callable

import httpx

from .api.operations import get_operation
from .client import AuthenticatedClient
from .models import Failure, Operation, OperationState

__all__ = ["NovaCronError", "connect", "wait"]

_REQUEST_SECONDS_MAX = 60
_POLL_EVERY_SECONDS = 0.5
_OUTAGE_SECONDS_MAX = 60
_TRANSIENT_STATUSES = (429, 502, 503, 504)


class NovaCronError(Exception):
    """A refused request (with `status`), or an operation that did not succeed (with `operation`).

    `code` is one of NovaCron's failure codes, or `cancelled`.
    """

    def __init__(self, code: str, detail: str, remedy: str = "", *,
                 status: int | None = None, operation: Operation | None = None) -> None:
        super().__init__(f"{code}: {detail}" + (f". {remedy}" if remedy else ""))
        self.code = code
        self.status = status
        self.operation = operation


def _raise_refusal(response: httpx.Response) -> None:
    if response.is_success:
        return
    status = response.status_code
    if response.headers.get("content-type") != "application/problem+json":
        raise NovaCronError("api/unreachable", f"{response.url}: status {status}", status=status)
    response.read()
    problem = response.json()
    raise NovaCronError(problem["code"], problem["detail"], problem["remedy"], status=status)


async def _raise_refusal_async(response: httpx.Response) -> None:
    if not response.is_success:
        await response.aread()
    _raise_refusal(response)


def connect(url: str, token: str) -> AuthenticatedClient:
    """Returns a client whose calls raise NovaCronError when the server refuses them."""
    client = AuthenticatedClient(url, token=token, timeout=httpx.Timeout(_REQUEST_SECONDS_MAX),
                                 raise_on_unexpected_status=True)
    client.get_httpx_client().event_hooks["response"].append(_raise_refusal)
    client.get_async_httpx_client().event_hooks["response"].append(_raise_refusal_async)
    return client


def wait(client: AuthenticatedClient, operation: Operation | None, *, timeout: float = math.inf,
         on_progress: Callable[[Operation], object] = lambda _: None) -> Operation:
    """Waits until an operation has succeeded, and raises NovaCronError if it ends otherwise.

    It outlasts a minute without the server. After `timeout` seconds it raises TimeoutError, and
    the operation continues.
    """
    if operation is None:
        raise ValueError("no operation: make the client with novacron.connect")
    started = answered = time.monotonic()
    while operation.state == OperationState.RUNNING:
        on_progress(operation)
        if time.monotonic() - started > timeout:
            raise TimeoutError(f"{operation.workflow_id} is still running")
        time.sleep(_POLL_EVERY_SECONDS)
        try:
            operation = get_operation.sync(operation.id, client=client) or operation
            answered = time.monotonic()
        except (httpx.TransportError, NovaCronError) as error:
            is_final = isinstance(error, NovaCronError) and error.status not in _TRANSIENT_STATUSES
            if is_final or time.monotonic() - answered > _OUTAGE_SECONDS_MAX:
                raise
    if operation.state == OperationState.SUCCEEDED:
        return operation
    if isinstance(failure := operation.failure, Failure):
        raise NovaCronError(failure.code, failure.detail, failure.remedy, operation=operation)
    raise NovaCronError(operation.state.value, operation.workflow_id, operation=operation)
