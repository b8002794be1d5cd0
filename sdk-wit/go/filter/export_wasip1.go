package filter

import (
	"millrace.invalid/sdk/internal/abi"
	"millrace.invalid/sdk/internal/export"
)

//go:wasmexport matches
func matches(start abi.Address, length uint32) abi.Address {
	batch := abi.List{Start: start, Length: length}
	return export.Batch(batch, export.Plugin[Plugin]().Matches, (*export.Result).WriteBool)
}
