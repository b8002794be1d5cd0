// The plugin runtime uses Go's runtime and standard library, as an event's type says. For any other
// type, it is the plugin `enrich` of ../../lookups.
package main

import (
	"bytes"
	cryptorand "crypto/rand"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	randv2 "math/rand/v2"
	"runtime"
	"sync"
	"time"
	_ "time/tzdata"

	"millrace.invalid/sdk/log"
	"millrace.invalid/sdk/lookups"
	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/transform"
)

//go:embed embedded.txt
var embedded string

// What a plugin allocates last, so that the compiler cannot omit the allocation.
var garbage []byte

func init() {
	description := plugin.Description{Name: "runtime", Version: "1.0.0", Summary: "Uses Go."}
	transform.Register(description, configure)
}

func main() {}

type Config struct {
	IsStandalone bool `json:"standalone"` // Whether the stage has no lookups.
	IsInvalid    bool `json:"invalid"`
}

type Runtime struct {
	guest json.RawMessage
}

func configure(config Config, _ []string) (*Runtime, error) {
	if config.IsInvalid {
		first := &plugin.Problem{Pointer: "/invalid", Message: "first problem"}
		return nil, errors.Join(first, errors.New("second problem"))
	}
	if config.IsStandalone {
		return &Runtime{}, nil
	}
	return &Runtime{guest: lookups.Get("customers", "guest")}, nil
}

func (r *Runtime) Wishes() plugin.Wishes {
	return plugin.Wishes{Attributes: []string{"type"}, Body: true}
}

func (r *Runtime) Transform(event *plugin.Event) ([]plugin.Output, error) {
	switch event.Attribute("type") {
	case "outputs":
		edited := plugin.Output{
			To:     []string{"eu", "us"},
			Set:    map[string]string{"b": "2", "a": "ä"},
			Remove: []string{"subject"},
			Delay:  plugin.Delay(1500 * time.Millisecond),
		}
		return []plugin.Output{edited, {Data: []byte("7"), Delay: plugin.Delay(0)}}, nil
	case "binary-attribute":
		return []plugin.Output{{Set: map[string]string{"a": "\xff"}}}, nil
	case "retry":
		return nil, plugin.Retry("busy", "try again")
	case "error":
		return nil, errors.New("a plain error")
	case "panic":
		return answer(event.Body[99]) // The line of the panic.
	case "nil":
		return answer((*Runtime)(nil).guest)
	case "embed":
		return answer(embedded)
	case "time":
		berlin, err := time.LoadLocation("Europe/Berlin")
		if err != nil {
			return nil, err
		}
		return answer(time.Now().In(berlin).Format(time.RFC3339), event.AcceptedAt)
	case "goroutines":
		return answer(sumInGoroutines())
	case "sleep":
		time.Sleep(time.Millisecond)
		return nil, nil
	case "goroutine-panic":
		go panic("in a goroutine")
		select {}
	case "random":
		var three [3]byte
		_, err := rand.Read(three[:])
		return answer(fmt.Sprint(randv2.Uint64(), rand.Int63(), three, err))
	case "crypto":
		return answer(cryptorand.Text())
	case "copy":
		garbage = bytes.Repeat(event.Body, 8)
		return []plugin.Output{{Data: garbage[len(garbage)-len(event.Body):]}}, nil
	case "garbage":
		garbage = make([]byte, 4096)
		_, err := event.Object()
		return nil, err
	case "memory":
		var memory runtime.MemStats
		runtime.ReadMemStats(&memory)
		log.Infof("allocated %d MiB in %d MiB", memory.TotalAlloc>>20, memory.Sys>>20)
		return nil, nil
	default:
		return r.enrich(event)
	}
}

func answer(values ...any) ([]plugin.Output, error) {
	data, err := json.Marshal(values)
	return []plugin.Output{{Data: data}}, err
}

func sumInGoroutines() (sum int) {
	var group sync.WaitGroup
	numbers := make(chan int, 100)
	for number := range cap(numbers) {
		group.Add(1)
		go func() {
			defer group.Done()
			garbage = make([]byte, 100_000)
			log.Tracef("goroutine %d", number)
			numbers <- number
		}()
	}

	group.Wait()
	close(numbers)
	for number := range numbers {
		sum += number
	}
	return sum
}

func (r *Runtime) enrich(event *plugin.Event) ([]plugin.Output, error) {
	order, err := event.Object()
	if err != nil {
		return nil, err
	}

	table, hasTable := order.Text("table")
	if !hasTable {
		table = "customers"
	}
	id, _ := order.Text("id")
	customer := lookups.Get(table, id)
	if customer == nil {
		customer = r.guest
	}

	var tier *string
	total, _ := order.Text("total")
	_, err = lookups.FloorJSON("tiers", total, &tier)
	err = errors.Join(err, order.Set("customer", customer), order.Set("tier", tier))

	if email, hasEmail := order.Text("email"); hasEmail {
		pseudonym := hex.EncodeToString(lookups.HMAC("keys", "email", []byte(email)))
		err = errors.Join(err, order.Set("email", pseudonym))
	}
	return []plugin.Output{{Data: order.Bytes()}}, err
}
