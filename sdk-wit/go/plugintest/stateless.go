package plugintest

import (
	"cmp"

	"millrace.invalid/sdk/admission"
	"millrace.invalid/sdk/filter"
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/router"
	"millrace.invalid/sdk/transform"
)

// Filter runs a filter.
type Filter struct{ *harness }

// NewFilter configures a filter. Its error has each [plugin.Problem] of the configuration.
func NewFilter[C any, P filter.Plugin](
	configure func(C, []string) (P, error), setup Setup,
) (*Filter, error) {
	configured, err := newHarness(instance.NewFactory(configure), setup)
	if err != nil {
		return nil, err
	}
	return &Filter{configured}, nil
}

// Matches returns whether the event is delivered, or a [plugin.Failure].
func (h *Filter) Matches(event Event) (bool, error) {
	method := h.instance.Plugin.(filter.Plugin).Matches
	return decide(h.harness, &broker{}, event, method, func(bool) *plugin.Failure { return nil })
}

// Router runs a router.
type Router struct{ *harness }

// NewRouter configures a router. Its error has each [plugin.Problem] of the configuration.
func NewRouter[C any, P router.Plugin](
	configure func(C, []string) (P, error), setup Setup,
) (*Router, error) {
	configured, err := newHarness(instance.NewFactory(configure), setup)
	if err != nil {
		return nil, err
	}
	return &Router{configured}, nil
}

// Route returns the event's destinations, or a [plugin.Failure].
func (h *Router) Route(event Event) ([]string, error) {
	method := h.instance.Plugin.(router.Plugin).Route
	return decide(h.harness, &broker{}, event, method, h.checkDestinations)
}

// Transform runs a transform.
type Transform struct{ *harness }

// NewTransform configures a transform. Its error has each [plugin.Problem] of the configuration.
func NewTransform[C any, P transform.Plugin](
	configure func(C, []string) (P, error), setup Setup,
) (*Transform, error) {
	configured, err := newHarness(instance.NewFactory(configure), setup)
	if err != nil {
		return nil, err
	}
	return &Transform{configured}, nil
}

// Transform returns the event's outputs, or a [plugin.Failure].
func (h *Transform) Transform(event Event) ([]plugin.Output, error) {
	method := h.instance.Plugin.(transform.Plugin).Transform
	return decide(h.harness, &broker{}, event, method, h.checkOutputs)
}

// Admission runs an admission plugin.
type Admission struct{ *harness }

// NewAdmission configures an admission plugin. Its error has each [plugin.Problem] of the
// configuration.
func NewAdmission[C any, P admission.Plugin](
	configure func(C) (P, error), setup Setup,
) (*Admission, error) {
	factory := instance.NewFactory(func(config C, _ []string) (P, error) {
		return configure(config)
	})
	configured, err := newHarness(factory, setup)
	if err != nil {
		return nil, err
	}
	return &Admission{configured}, nil
}

// Admit returns the change to the event, if any, or its refusal as a [plugin.Failure].
func (h *Admission) Admit(event Event) (*plugin.Change, error) {
	method := h.instance.Plugin.(admission.Plugin).Admit
	return decide(h.harness, &broker{}, event, method, checkChange)
}

func checkChange(change *plugin.Change) *plugin.Failure {
	if change == nil {
		return nil
	}
	return cmp.Or(instance.CheckAttributes(change.Set), checkEdits(change.Set, change.Remove))
}
