"""The classes that plugins are derived from."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

from .answer import Change, Output
from .event import Event
from .state import OldEntry, State


@dataclass(frozen=True)
class Description:
    """What a plugin says of itself. Users see it."""

    name: str
    version: str
    summary: str
    """One sentence: what the plugin is for."""
    config_schema: Mapping[str, Any] = field(default_factory=dict)
    """JSON Schema 2020-12 of the configuration. The broker checks configurations against it."""
    destinations: Mapping[str, str] = field(default_factory=dict)
    """Destinations that the plugin knows by name: what each is for."""


@dataclass(frozen=True)
class Wishes:
    """What a plugin sees of each event. Ask for little: what is not asked for is not copied."""

    attributes: Sequence[str] = ()
    """Names of CloudEvents attributes, such as `type`, `subject` or an extension."""
    body: bool = False
    """Whether the plugin reads the data."""


class Plugin(ABC):
    """What all plugins have. The broker makes one object for each configuration.

    `destinations` are the names that the subscription declares: `default` alone when it has a
    single one, and none when they are not known yet. Raise `Problem` for a wrong configuration.
    """

    description: ClassVar[Description]
    wishes: Wishes = Wishes()
    uses_lookups: ClassVar[bool] = False
    """Set it to call `millrace_plugin.lookups`. Only then does the component import lookups."""

    def __init__(self, config: Any, destinations: Sequence[str]) -> None:
        self.config, self.destinations = config, destinations


class Filter(Plugin):
    """Says whether an event goes on."""

    @abstractmethod
    def matches(self, event: Event) -> bool:
        """Whether the event goes on, to every destination of the subscription."""


class Router(Plugin):
    """Chooses the destinations of an event."""

    @abstractmethod
    def route(self, event: Event) -> Iterable[str]:
        """Names of destinations. Without any, the event is dropped."""


class Transform(Plugin):
    """Makes events of an event."""

    @abstractmethod
    def transform(self, event: Event) -> Iterable[Output]:
        """What is delivered in place of the event. Without any output, the event is dropped."""


class Stateful(Plugin):
    """Makes events of an event as a transform does, and remembers what those before have said."""

    @abstractmethod
    def handle(self, event: Event, state: State) -> Iterable[Output]:
        """What is delivered in place of the event. Without any output, the event is dropped."""

    def on_timer(self, key: str, event: Event, state: State) -> Iterable[Output]:
        """Called once for each timer, after all events accepted before its time and before all
        others. `event` has the timer's data, and its time as `accepted_at`. Override it to use
        `State.set_timer`.
        """
        raise NotImplementedError


class Migrating(Stateful):
    """A `Stateful` whose state has another form than that of the version before.

    A deployment with `state: migrate` has it make its state of the present one.
    """

    @abstractmethod
    def migrate(self, old: OldEntry, state: State) -> None:
        """Called for each key that the version before remembers.

        What it keeps in `state` is what the plugin remembers from then on. If it raises, the
        version before goes on.
        """


class Admission(Plugin):
    """Checks an event before a topic takes it in."""

    @abstractmethod
    def admit(self, event: Event) -> Change | None:
        """How the event is changed; `None` when it is taken in as it is."""
