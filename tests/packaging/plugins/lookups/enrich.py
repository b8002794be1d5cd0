"""Adds a customer and a tier from tables to each order, and pseudonymizes its address."""

from millrace_plugin import Description, Output, Transform, Wishes, lookups


class Enrich(Transform):
    description = Description("enrich", "1.0.0", "Enriches orders from lookups.")
    wishes = Wishes(body=True)
    uses_lookups = True

    def __init__(self, config, destinations):
        self.guest = lookups.get("customers", "guest")

    def transform(self, event):
        order = event.object()
        table = order.get("table", "customers")
        order["customer"] = lookups.get(table, order.get("id"), self.guest)
        order["tier"] = lookups.floor("tiers", order.get("total"))

        if "email" in order:
            order["email"] = lookups.hmac("keys", "email", order["email"]).hex()
        return [Output(order)]
