package migrating

import (
	"math"
	"time"

	"millrace.invalid/sdk/internal/abi"
	"millrace.invalid/sdk/internal/export"
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/state"
)

type oldEntryLayout struct {
	key, value abi.List
	ttlMs      abi.OptionalNumber
}

//go:wasmexport migrate
func migrate(start abi.Address, length uint32) abi.Address {
	entries := abi.Elements[oldEntryLayout](abi.List{Start: start, Length: length})
	failure := instance.Call(func() error {
		for _, entry := range entries {
			export.BeginEntry(entry.key)
			if err := export.Plugin[Plugin]().Migrate(entry.read()); err != nil {
				return err
			}
		}
		return nil
	})

	var address abi.Address
	abi.Keep(func() {
		var result *export.Result
		address, result = abi.New[export.Result]()
		result.WriteFailure(failure)
	})
	return abi.Finish(address)
}

func (l oldEntryLayout) read() state.OldEntry {
	entry := state.OldEntry{Key: l.key.Text(), Value: l.value.Bytes()}
	if l.ttlMs.IsSome {
		const ttlMsMax = uint64(math.MaxInt64 / time.Millisecond)
		entry.Expires = true
		entry.TTL = time.Duration(min(l.ttlMs.Value, ttlMsMax)) * time.Millisecond
	}
	return entry
}
