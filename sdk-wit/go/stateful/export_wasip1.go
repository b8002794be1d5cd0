package stateful

import (
	"millrace.invalid/sdk/internal/abi"
	"millrace.invalid/sdk/internal/export"
)

//go:wasmexport handle
func handle(
	attributesStart abi.Address, attributesLength uint32,
	acceptedAtMs int64,
	hasBody bool, bodyStart abi.Address, bodyLength uint32,
) abi.Address {
	body := abi.List{Start: bodyStart, Length: bodyLength}
	event := export.Event{
		Attributes:   abi.List{Start: attributesStart, Length: attributesLength},
		AcceptedAtMs: acceptedAtMs,
		Body:         abi.Option{IsSome: hasBody, List: body},
	}
	outputs, failure := export.Decide(event, export.Plugin[Plugin]().Handle)

	var address abi.Address
	abi.Keep(func() {
		var result *export.Result
		address, result = abi.New[export.Result]()
		result.WriteOutputs(outputs, failure)
	})
	return abi.Finish(address)
}
