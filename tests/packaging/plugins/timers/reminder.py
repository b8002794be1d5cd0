"""Reminds of an order that is not paid within a second."""

from datetime import timedelta

from millrace_plugin import Description, Event, Output, State, Stateful, Wishes


class Reminder(Stateful):
    description = Description("reminder-py", "1.0.0", "Reminds of orders.")
    wishes = Wishes(["type", "subject"], body=True)

    def handle(self, event: Event, state: State) -> list[Output]:
        kind, order = event.attributes["type"], event.attributes["subject"] or ""
        if kind == "paid":
            state.cancel_timer(order)
        else:
            at = event.accepted_at + timedelta(seconds=1 if kind == "order" else 0)
            state.set_timer(order, at, event.json())
        return []

    def on_timer(self, key: str, event: Event, state: State) -> list[Output]:
        return [Output(attributes={"type": "reminder"})]
