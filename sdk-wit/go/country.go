// The plugin country routes each order to the destination that has the name of its country, or to
// `other`.
package main

import (
	"slices"

	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/router"
)

func init() {
	router.Register(plugin.Description{
		Name:    "country",
		Version: "1.0.0",
		Summary: "Routes orders by country.",
	}, configure)
}

func main() {}

type Country struct {
	destinations []string
}

func configure(config struct{}, destinations []string) (*Country, error) {
	return &Country{destinations}, nil
}

func (c *Country) Wishes() plugin.Wishes {
	return plugin.Wishes{Body: true}
}

func (c *Country) Route(event *plugin.Event) ([]string, error) {
	order, err := event.Object()
	if err != nil {
		return nil, err
	}

	country, isText := order.Text("country")
	if !isText {
		return nil, plugin.Reject("bad_order", "the order names no country")
	}
	if !slices.Contains(c.destinations, country) {
		country = "other"
	}
	return []string{country}, nil
}
