// Package export implements what the exported functions of all worlds share. Its layouts mirror
// the types of wit/plugin.wit.
package export

import (
	"cmp"

	"millrace.invalid/sdk/internal/abi"
	"millrace.invalid/sdk/internal/instance"
)

type descriptionLayout struct {
	name, version, summary, configSchema, destinations abi.List
}

// The layout of result<wishes, list<problem>>.
type setupResultLayout struct {
	isError   bool
	list      abi.List
	readsBody bool
}

// The broker configures an instance once, before any event.
var configured *instance.Instance

func registration() *instance.Registration {
	if instance.Registered == nil {
		panic("no plugin is registered: call Register in init, since main does not run")
	}
	return instance.Registered
}

//go:wasmexport describe
func describe() abi.Address {
	description := registration().Description

	var result abi.Address
	abi.Keep(func() {
		destinations, pairs := abi.NewList[[2]abi.List](len(description.Destinations))
		for position, destination := range description.Destinations {
			pairs[position] = pairOf(destination.Name, destination.Summary)
		}

		result, _ = abi.New[descriptionLayout]()
		*abi.At[descriptionLayout](result) = descriptionLayout{
			name:         abi.OfText(description.Name),
			version:      abi.OfText(description.Version),
			summary:      abi.OfText(description.Summary),
			configSchema: abi.OfText(cmp.Or(description.ConfigSchema, `{"type": "object"}`)),
			destinations: destinations,
		}
	})
	return abi.Finish(result)
}

//go:wasmexport configure
func configure(
	configStart abi.Address, configLength uint32, namesStart abi.Address, namesLength uint32,
) abi.Address {
	config := abi.List{Start: configStart, Length: configLength}.Bytes()
	var destinations []string
	for _, name := range abi.Elements[abi.List](abi.List{Start: namesStart, Length: namesLength}) {
		destinations = append(destinations, name.Text())
	}

	created, problems := instance.New(registration().Factory, config, destinations)
	configured = created

	var result abi.Address
	abi.Keep(func() {
		var layout *setupResultLayout
		result, layout = abi.New[setupResultLayout]()
		if problems == nil {
			layout.list = abi.OfTexts(random.request(created.Attributes))
			layout.readsBody = created.ReadsBody
			return
		}

		list, pairs := abi.NewList[[2]abi.List](len(problems))
		for position, problem := range problems {
			pairs[position] = pairOf(problem.Pointer, problem.Message)
		}
		*layout = setupResultLayout{isError: true, list: list}
	})
	return abi.Finish(result)
}

func pairOf(first, second string) [2]abi.List {
	return [2]abi.List{abi.OfText(first), abi.OfText(second)}
}
