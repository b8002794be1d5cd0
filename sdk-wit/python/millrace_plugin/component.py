"""Speaks the contract (`wit/plugin.wit`) for a plugin.

Works within a component alone: `componentize-py` makes the modules that this one imports.
"""

import json
from collections.abc import Iterable
from importlib import import_module
from typing import Any

from componentize_py_types import Err, Ok
from wit_world.imports import insecure
from wit_world.imports import types as wit

from . import causes, entropy
from .answer import EncodedChange, EncodedOutput, text
from .failure import Problem, Reject, Retry
from .instance import METHODS, Forms, Instance, has_timers, kind_of
from .plugin import Admission, Filter, Migrating, Plugin, Router, Stateful, Transform

SAME_PAYLOAD = wit.Payload_Same()


def component(plugin: type[Plugin]) -> type:
    """The class that `componentize-py` looks for in a module."""
    # Each call has an object of its own, so the plugin is kept beside them.
    instance: Instance
    kind = kind_of(plugin)
    # Other kinds have no state, and their components not this module.
    store = import_module("wit_world.imports.state") if kind is Stateful else None
    timers = import_module("wit_world.imports.timers") if has_timers(plugin) else None
    lookups: Any = import_module("wit_world.imports.lookups") if plugin.uses_lookups else None

    def describe(_: object) -> Any:
        said = plugin.description
        named = [wit.Destination(name, summary) for name, summary in said.destinations.items()]
        schema = json.dumps(said.config_schema)
        return wit.Description(said.name, said.version, said.summary, schema, named)

    def configure(_: object, setup: Any) -> Any:
        nonlocal instance
        # Unlike the usual source, this one lets the broker reuse the instance.
        entropy.draw_from(insecure.get_insecure_random_bytes)
        try:
            instance = Instance(
                plugin, setup.config, setup.destinations, FORMS, store, timers, lookups
            )
        except Problem as problem:
            raise Err([wit.Problem(problem.pointer, problem.message)]) from problem
        except Exception as error:
            if cause := causes.at_event(error):
                detail = text(f"{type(error).__name__}: {error}; {cause}")
                raise Err([wit.Problem("", detail)]) from error
            raise
        return wit.Wishes(list(instance.wishes.attributes), instance.wishes.body)

    def decide_all(_: object, batch: list[Any]) -> list[Any]:
        results = []
        for handed in batch:
            if entropy.generator.is_seeded:
                entropy.generator.seed()
            try:
                results.append(Ok(instance.decide(handed)))
            except (Reject, Retry) as failure:
                results.append(Err(told(kind, failure)))
        return results

    def handle(_: object, handed: Any) -> Any:
        [result] = decide_all(_, [handed])
        if isinstance(result, Err):
            raise result
        return result.value

    def migrate(_: object, old: list[Any]) -> None:
        try:
            instance.migrate(old)
        except (Reject, Retry) as failure:
            raise Err(told(kind, failure)) from failure

    decides = handle if kind is Stateful else decide_all
    methods = {"describe": describe, "configure": configure, METHODS[kind]: decides}
    if issubclass(plugin, Migrating):
        methods["migrate"] = migrate
    return type("WitWorld", (), methods)


def told(kind: type[Plugin], failure: Reject | Retry) -> Any:
    code, detail = text(failure.code), text(failure.detail)
    if kind is Admission:
        return wit.Refusal(code, detail, text(getattr(failure, "pointer", "")))
    reason = wit.Reason(code, detail)
    return wit.Failure_Retry(reason) if isinstance(failure, Retry) else wit.Failure_Reject(reason)


def changed(change: EncodedChange) -> tuple[Any, list[Any]]:
    data, attributes = change
    payload = SAME_PAYLOAD if data is None else wit.Payload_Replaced(data)
    return payload, [wit.AttributeEdit(*edit) for edit in attributes.items()] if attributes else []


def told_outputs(outputs: Iterable[EncodedOutput]) -> list[Any]:
    records = []
    for to, change, delay_ms in outputs:
        payload, edits = changed(change)
        records.append(wit.Output(to, payload, edits, delay_ms))
    return records


FORMS: Forms = {
    Filter: bool,
    Router: list,
    Transform: told_outputs,
    Stateful: told_outputs,
    Admission: lambda change: change and wit.Change(*changed(change)),
}
"""How the contract has the answers of each kind."""
