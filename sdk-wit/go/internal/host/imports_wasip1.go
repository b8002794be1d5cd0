package host

import "millrace.invalid/sdk/internal/abi"

// Each string or list is passed as its address and length. The last address is for the result.
type address = abi.Address

//go:wasmimport millrace:plugin/log@0.1.0 write
func logWrite(level uint32, message address, messageLength uint32)

//go:wasmimport millrace:plugin/lookups@0.1.0 get
func lookupsGet(name address, nameLength uint32, key address, keyLength uint32, result address)

//go:wasmimport millrace:plugin/lookups@0.1.0 floor
func lookupsFloor(name address, nameLength uint32, key address, keyLength uint32, result address)

//go:wasmimport millrace:plugin/lookups@0.1.0 hmac
func lookupsHMAC(
	name address, nameLength uint32, key address, keyLength uint32,
	data address, dataLength uint32, result address,
)

//go:wasmimport millrace:plugin/state@0.1.0 get
func stateGet(key address, keyLength uint32, result address)

//go:wasmimport millrace:plugin/state@0.1.0 get-many
func stateGetMany(keys address, keysLength uint32, result address)

//go:wasmimport millrace:plugin/state@0.1.0 put
func statePut(
	key address, keyLength uint32, value address, valueLength uint32,
	hasTTL bool, ttlMs int64, result address,
)

//go:wasmimport millrace:plugin/state@0.1.0 delete
func stateDelete(key address, keyLength uint32, result address)

//go:wasmimport millrace:plugin/state@0.1.0 add
func stateAdd(key address, keyLength uint32, number int64, result address)

//go:wasmimport millrace:plugin/state@0.1.0 scan
func stateScan(
	prefix address, prefixLength uint32, hasAfter bool, after address, afterLength uint32,
	limit uint32, result address,
)

//go:wasmimport millrace:plugin/timers@0.1.0 set
func timersSet(
	key address, keyLength uint32, atMs int64, data address, dataLength uint32, result address,
)

//go:wasmimport millrace:plugin/timers@0.1.0 cancel
func timersCancel(key address, keyLength uint32, result address)
