package export

import (
	"maps"
	"slices"
	"unsafe"

	"millrace.invalid/sdk/internal/abi"
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Result is the layout of result<T, failure>, for any T that is no larger than a failure.
type Result struct {
	isError bool
	failure struct {
		isRetry      bool
		code, detail abi.List
	}
}

// Admission is the layout of result<option<change>, refusal>.
type Admission struct {
	isError bool
	refusal struct{ code, detail, pointer abi.List }
}

type optionalChangeLayout struct {
	isSome bool
	data   abi.Option
	edits  abi.List
}

type outputLayout struct {
	to      abi.List
	data    abi.Option
	edits   abi.List
	delayMs abi.OptionalNumber
}

type editLayout struct {
	name  abi.List
	value abi.Option
}

// WriteFailure writes a failure if there is one, and reports whether there is.
func (r *Result) WriteFailure(failure *plugin.Failure) bool {
	if failure == nil {
		return false
	}

	r.isError = true
	r.failure.isRetry = failure.IsTemporary
	r.failure.code = abi.OfText(failure.Code)
	r.failure.detail = abi.OfText(failure.Detail)
	return true
}

// WriteBool writes the result of a filter.
func (r *Result) WriteBool(isKept bool, failure *plugin.Failure) {
	if !r.WriteFailure(failure) {
		*(*bool)(unsafe.Pointer(&r.failure)) = isKept
	}
}

// WriteNames writes the result of a router.
func (r *Result) WriteNames(destinations []string, failure *plugin.Failure) {
	if !r.WriteFailure(failure) {
		*(*abi.List)(unsafe.Pointer(&r.failure)) = abi.OfTexts(destinations)
	}
}

// WriteOutputs writes the result of a transform or a stateful plugin.
func (r *Result) WriteOutputs(outputs []plugin.Output, failure *plugin.Failure) {
	if r.WriteFailure(failure) || r.WriteFailure(instance.CheckOutputs(outputs)) {
		return
	}

	list, layouts := abi.NewList[outputLayout](len(outputs))
	for position, output := range outputs {
		layout := &layouts[position]
		layout.to = abi.OfTexts(output.To)
		layout.data = dataOf(output.Data)
		layout.edits = editsOf(output.Set, output.Remove)
		if output.Delay != nil {
			layout.delayMs.IsSome = true
			layout.delayMs.Value = uint64(output.Delay.Milliseconds())
		}
	}
	*(*abi.List)(unsafe.Pointer(&r.failure)) = list
}

// Write writes the result of an admission plugin.
func (a *Admission) Write(change *plugin.Change, failure *plugin.Failure) {
	if failure == nil && change != nil {
		failure = instance.CheckAttributes(change.Set)
	}

	if failure != nil {
		a.isError = true
		a.refusal.code = abi.OfText(failure.Code)
		a.refusal.detail = abi.OfText(failure.Detail)
		a.refusal.pointer = abi.OfText(failure.Pointer)
	} else if change != nil {
		*(*optionalChangeLayout)(unsafe.Pointer(&a.refusal)) = optionalChangeLayout{
			isSome: true,
			data:   dataOf(change.Data),
			edits:  editsOf(change.Set, change.Remove),
		}
	}
}

// dataOf returns a payload, which has the layout of an option.
func dataOf(data []byte) abi.Option {
	return abi.Option{IsSome: data != nil, List: abi.OfBytes(data)}
}

func editsOf(set map[string]string, remove []string) abi.List {
	list, edits := abi.NewList[editLayout](len(set) + len(remove))
	for position, name := range remove {
		edits[position].name = abi.OfText(name)
	}
	if len(set) == 0 {
		return list
	}

	// The order of a map varies, and a result must not.
	for position, name := range slices.Sorted(maps.Keys(set)) {
		value := abi.Option{IsSome: true, List: abi.OfText(set[name])}
		edits[len(remove)+position] = editLayout{abi.OfText(name), value}
	}
	return list
}
