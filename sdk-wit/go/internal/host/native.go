//go:build !wasip1

package host

import (
	"fmt"
	"os"
)

func harness() Broker {
	if Harness == nil {
		panic("state, timers and lookups are only available while plugintest calls the plugin")
	}
	return Harness
}

func Log(level uint32, message string) {
	if Harness == nil {
		fmt.Fprintln(os.Stderr, message)
		return
	}
	Harness.Log(level, message)
}

func Row(name, key string) []byte               { return harness().Row(name, key) }
func FloorRow(name, key string) []byte          { return harness().FloorRow(name, key) }
func HMAC(name, key string, data []byte) []byte { return harness().HMAC(name, key, data) }

func Get(key string) []byte                             { return harness().Get(key) }
func GetMany(keys []string) [][]byte                    { return harness().GetMany(keys) }
func Put(key string, value []byte, ttlMs int64) Refusal { return harness().Put(key, value, ttlMs) }
func Delete(key string) Refusal                         { return harness().Delete(key) }
func Add(key string, number int64) (int64, Refusal)     { return harness().Add(key, number) }

func Scan(prefix, after string, limit uint32) []Entry {
	return harness().Scan(prefix, after, limit)
}

func SetTimer(key string, atMs int64, data []byte) Refusal {
	return harness().SetTimer(key, atMs, data)
}

func CancelTimer(key string) Refusal { return harness().CancelTimer(key) }
