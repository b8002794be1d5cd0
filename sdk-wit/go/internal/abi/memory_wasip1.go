// Package abi passes values between Go and the broker, in the canonical ABI of the component model.
//
// All values cross in an arena outside of Go's heap. The broker allocates there while the guest may
// not call it, and the WASI adapter does so before Go's runtime has started. Go's allocator can do
// neither, since it may start the garbage collector, which reads the clock.
package abi

import (
	"runtime/debug"
	"sync"
	"unsafe"
)

const (
	instanceBytesMax = 64 << 20
	// What the arena and the fragmentation of Go's heap may take of an instance's memory.
	reservedBytes = 12 << 20
	chunkBytesMin = 256 << 10
	alignment     = 8
)

type chunk struct {
	start Address
	size  uint32
}

type position struct {
	chunk  int
	offset uint32
}

var (
	// The arena fills its chunks in order, and never gives one back.
	chunks [instanceBytesMax / chunkBytesMin]chunk
	next   position
	// Held from an allocation until its last use, since any Go allocation can switch goroutines.
	arenaLock sync.Mutex

	hasStarted bool
	// The size of the program's static data, which includes its embedded files.
	staticBytes Address
	// The argument and the result of growOnSystemStack.
	growth chunk
)

func init() {
	hasStarted = true

	// By default, the heap grows to twice its live size, even beyond the instance's limit.
	debug.SetMemoryLimit(max(instanceBytesMax-reservedBytes-int64(staticBytes), reservedBytes))
}

//go:linkname sbrk runtime.sbrk
func sbrk(size uintptr) unsafe.Pointer

//go:linkname systemstack runtime.systemstack
func systemstack(run func())

// The functions from here to growOnSystemStack must not grow the goroutine's stack, which would
// allocate.
//
//go:wasmexport cabi_realloc
//go:nosplit
func reallocate(old Address, oldSize, _, size uint32) Address {
	// The adapter keeps its stack and its state for ever.
	if !hasStarted {
		return grow(size)
	}

	address := Allocate(size)
	if kept := min(oldSize, size); kept > 0 {
		copy(address.view(kept), old.view(kept))
	}
	return address
}

// Allocate returns uninitialized memory. Call it only between [Borrow] and [Loan.Return], or
// within [Keep].
//
//go:nosplit
func Allocate(size uint32) Address {
	size = (size + alignment - 1) &^ (alignment - 1)
	for {
		current := &chunks[next.chunk]
		if current.size == 0 {
			// With powers of two, ever larger values do not each add a chunk.
			current.size = chunkBytesMin
			for current.size < min(size, instanceBytesMax) {
				current.size *= 2
			}
			current.start = grow(current.size)
		}

		if size <= current.size-next.offset {
			next.offset += size
			return current.start + Address(next.offset-size)
		}
		next = position{chunk: next.chunk + 1}
	}
}

//go:nosplit
func grow(size uint32) Address {
	growth.size = size
	systemstack(growOnSystemStack)
	if growth.start == 0 {
		panic("out of memory")
	}

	if staticBytes == 0 {
		staticBytes = growth.start
	}
	return growth.start
}

func growOnSystemStack() {
	growth.start = Address(uintptr(sbrk(uintptr(growth.size))))
}

// Loan is the use of the arena for one call to the broker.
type Loan struct {
	start position
}

// Borrow reserves the arena for the arguments and results of a call to the broker.
func Borrow() Loan {
	arenaLock.Lock()
	return Loan{next}
}

// Return frees what was allocated since [Borrow].
func (l Loan) Return() {
	next = l.start
	arenaLock.Unlock()
}

// Keep runs write, whose allocations last until [Finish].
func Keep(write func()) {
	arenaLock.Lock()
	defer arenaLock.Unlock()
	write()
}

// Finish ends an exported function by freeing the whole arena. The result stays intact until the
// next allocation, and the broker reads it before that.
func Finish(result Address) Address {
	arenaLock.Lock()
	next = position{}
	arenaLock.Unlock()
	return result
}
