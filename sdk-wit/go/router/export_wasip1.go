package router

import (
	"millrace.invalid/sdk/internal/abi"
	"millrace.invalid/sdk/internal/export"
)

//go:wasmexport route
func route(start abi.Address, length uint32) abi.Address {
	batch := abi.List{Start: start, Length: length}
	return export.Batch(batch, export.Plugin[Plugin]().Route, (*export.Result).WriteNames)
}
