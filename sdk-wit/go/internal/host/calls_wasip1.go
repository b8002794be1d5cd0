package host

import "millrace.invalid/sdk/internal/abi"

// The layout of result<_, refusal>.
type changeLayout struct {
	isError bool
	refusal uint8
}

func (l *changeLayout) read() Refusal {
	if !l.isError {
		return Accepted
	}
	return BadKey + Refusal(l.refusal)
}

// The layout of result<s64, refusal>. A refusal takes the first byte of the sum.
type sumLayout struct {
	isError bool
	sum     int64
}

func lower[B string | []byte](bytes B) (address, uint32) {
	list := abi.OfBytes(bytes)
	return list.Start, list.Length
}

func Log(level uint32, message string) {
	defer abi.Borrow().Return()
	text := abi.OfText(message)
	logWrite(level, text.Start, text.Length)
}

func Row(name, key string) []byte {
	defer abi.Borrow().Return()
	nameStart, nameLength := lower(name)
	keyStart, keyLength := lower(key)
	result, row := abi.New[abi.Option]()

	lookupsGet(nameStart, nameLength, keyStart, keyLength, result)
	return row.Bytes()
}

func FloorRow(name, key string) []byte {
	defer abi.Borrow().Return()
	nameStart, nameLength := lower(name)
	keyStart, keyLength := lower(key)
	result, row := abi.New[abi.Option]()

	lookupsFloor(nameStart, nameLength, keyStart, keyLength, result)
	return row.Bytes()
}

func HMAC(name, key string, data []byte) []byte {
	defer abi.Borrow().Return()
	nameStart, nameLength := lower(name)
	keyStart, keyLength := lower(key)
	dataStart, dataLength := lower(data)
	result, digest := abi.New[abi.List]()

	lookupsHMAC(nameStart, nameLength, keyStart, keyLength, dataStart, dataLength, result)
	return digest.Bytes()
}

func Get(key string) []byte {
	defer abi.Borrow().Return()
	keyStart, keyLength := lower(key)
	result, value := abi.New[abi.Option]()

	stateGet(keyStart, keyLength, result)
	return value.Bytes()
}

func GetMany(keys []string) [][]byte {
	defer abi.Borrow().Return()
	keyList := abi.OfTexts(keys)
	result, valueList := abi.New[abi.List]()

	stateGetMany(keyList.Start, keyList.Length, result)

	values := make([][]byte, valueList.Length)
	for position, value := range abi.Elements[abi.Option](*valueList) {
		values[position] = value.Bytes()
	}
	return values
}

func Put(key string, value []byte, ttlMs int64) Refusal {
	defer abi.Borrow().Return()
	keyStart, keyLength := lower(key)
	valueStart, valueLength := lower(value)
	result, change := abi.New[changeLayout]()

	statePut(keyStart, keyLength, valueStart, valueLength, ttlMs != NoTTL, ttlMs, result)
	return change.read()
}

func Delete(key string) Refusal {
	defer abi.Borrow().Return()
	keyStart, keyLength := lower(key)
	result, change := abi.New[changeLayout]()

	stateDelete(keyStart, keyLength, result)
	return change.read()
}

func Add(key string, number int64) (int64, Refusal) {
	defer abi.Borrow().Return()
	keyStart, keyLength := lower(key)
	result, outcome := abi.New[sumLayout]()

	stateAdd(keyStart, keyLength, number, result)
	if outcome.isError {
		return 0, BadKey + Refusal(uint8(outcome.sum))
	}
	return outcome.sum, Accepted
}

func Scan(prefix, after string, limit uint32) []Entry {
	defer abi.Borrow().Return()
	prefixStart, prefixLength := lower(prefix)
	afterStart, afterLength := lower(after)
	result, page := abi.New[abi.List]()

	stateScan(prefixStart, prefixLength, after != "", afterStart, afterLength, limit, result)

	entries := make([]Entry, page.Length)
	for position, pair := range abi.Elements[[2]abi.List](*page) {
		entries[position] = Entry{pair[0].Text(), pair[1].Bytes()}
	}
	return entries
}

func SetTimer(key string, atMs int64, data []byte) Refusal {
	defer abi.Borrow().Return()
	keyStart, keyLength := lower(key)
	dataStart, dataLength := lower(data)
	result, change := abi.New[changeLayout]()

	timersSet(keyStart, keyLength, atMs, dataStart, dataLength, result)
	return change.read()
}

func CancelTimer(key string) Refusal {
	defer abi.Borrow().Return()
	keyStart, keyLength := lower(key)
	result, change := abi.New[changeLayout]()

	timersCancel(keyStart, keyLength, result)
	return change.read()
}
