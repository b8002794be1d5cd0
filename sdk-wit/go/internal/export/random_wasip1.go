package export

import (
	"hash/fnv"
	"math/rand"
	randv2 "math/rand/v2"
	"slices"
	"sync/atomic"
	_ "unsafe" // For go:linkname.

	"millrace.invalid/sdk/internal/abi"
	"millrace.invalid/sdk/internal/instance"
)

// The functions of math/rand and math/rand/v2 share the runtime's generator with all maps, so their
// numbers would depend on earlier events. Neither package has a public way to replace it.

//go:linkname globalV1 math/rand.globalRandGenerator
var globalV1 atomic.Pointer[rand.Rand]

//go:linkname globalV2 math/rand/v2.globalRand
var globalV2 *randv2.Rand

var (
	random      eventSource
	generatorV1 = rand.New(&random)
)

func init() {
	globalV1.Store(generatorV1)
	globalV2 = randv2.New(&random)

	// Another release of Go may rename the variables, which the linker would not report.
	for _, draw := range []func() uint64{rand.Uint64, randv2.Uint64} {
		random.isSeeded = false
		if draw(); !random.isSeeded {
			panic("this SDK cannot seed math/rand of this version of Go: update the SDK")
		}
	}
}

// eventSource derives its numbers from the current event's source and id. Unlike a draw from the
// broker, that lets the plugin keep its batches and its instance.
type eventSource struct {
	sourcePosition, idPosition int // Among the attributes of each event.

	identity  []byte
	isSeeded  bool
	generator randv2.ChaCha8
}

// request returns the plugin's attributes, followed by those that the seed needs.
func (s *eventSource) request(attributes []string) []string {
	attributes = instance.WithNames(attributes, "source", "id")
	s.sourcePosition = slices.Index(attributes, "source")
	s.idPosition = slices.Index(attributes, "id")
	return attributes
}

func (s *eventSource) beginEvent(attributes []abi.Option) {
	s.begin(attributes[s.sourcePosition].List, attributes[s.idPosition].List)
}

// BeginEntry derives the following random numbers from the key of an entry that is migrated.
func BeginEntry(key abi.List) {
	random.begin(abi.List{}, key)
}

func (s *eventSource) begin(source, id abi.List) {
	s.identity = append(s.identity[:0], abi.Elements[byte](source)...)
	s.identity = append(s.identity, 0)
	s.identity = append(s.identity, abi.Elements[byte](id)...)

	// This also drops the bytes that rand.Read has left over.
	generatorV1.Seed(0)
}

// Seed implements [rand.Source]. It restarts the numbers of the current event.
func (s *eventSource) Seed(int64) {
	s.isSeeded = false
}

// Uint64 seeds the generator on first use, so that other events do not pay for it.
func (s *eventSource) Uint64() uint64 {
	if !s.isSeeded {
		var seed [32]byte
		digest := fnv.New128a()
		digest.Write(s.identity)
		copy(seed[:], digest.Sum(nil))
		s.generator.Seed(seed)
		s.isSeeded = true
	}
	return s.generator.Uint64()
}

// Int63 implements [rand.Source].
func (s *eventSource) Int63() int64 {
	return int64(s.Uint64() >> 1)
}
