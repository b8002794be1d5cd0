package abi

import (
	"strings"
	"unicode/utf8"
	"unsafe"
)

// Address is a position in the instance's memory.
type Address uint32

// List is the layout of a list or a string.
type List struct {
	Start  Address
	Length uint32
}

// Option is the layout of an optional list or string.
type Option struct {
	IsSome bool
	List   List
}

// At returns the value of layout T at an address. T must not contain Go pointers.
func At[T any](address Address) *T {
	return (*T)(unsafe.Add(nil, address))
}

// New allocates a zeroed value of layout T.
func New[T any]() (Address, *T) {
	list, values := NewList[T](1)
	return list.Start, &values[0]
}

// NewList allocates a list of zeroed values of layout T.
func NewList[T any](length int) (List, []T) {
	var zero T
	list := List{Allocate(uint32(length) * uint32(unsafe.Sizeof(zero))), uint32(length)}
	values := Elements[T](list)
	clear(values)
	return list, values
}

// Elements returns a view of a list whose elements have layout T.
func Elements[T any](list List) []T {
	if list.Length == 0 {
		return nil
	}
	return unsafe.Slice(At[T](list.Start), list.Length)
}

//go:nosplit
func (a Address) view(size uint32) []byte {
	return unsafe.Slice((*byte)(unsafe.Add(nil, a)), size)
}

// Text copies a string to Go's heap.
func (l List) Text() string {
	return string(Elements[byte](l))
}

// Bytes copies a list of bytes to Go's heap. The result is never nil.
func (l List) Bytes() []byte {
	return append([]byte{}, Elements[byte](l)...)
}

// Bytes copies an optional list of bytes to Go's heap. The result is nil for none.
func (o Option) Bytes() []byte {
	if !o.IsSome {
		return nil
	}
	return o.List.Bytes()
}

// OfBytes copies bytes to the arena.
func OfBytes[B string | []byte](bytes B) List {
	list := List{Allocate(uint32(len(bytes))), uint32(len(bytes))}
	copy(Elements[byte](list), bytes)
	return list
}

// OfText copies a string to the arena. It replaces invalid UTF-8, which would cause a trap.
func OfText(text string) List {
	if !utf8.ValidString(text) {
		text = strings.ToValidUTF8(text, string(utf8.RuneError))
	}
	return OfBytes(text)
}

// OfTexts copies a list of strings to the arena.
func OfTexts(texts []string) List {
	list, elements := NewList[List](len(texts))
	for position, text := range texts {
		elements[position] = OfText(text)
	}
	return list
}

// OptionalNumber is the layout of option<u64>.
type OptionalNumber struct {
	IsSome bool
	Value  uint64
}
