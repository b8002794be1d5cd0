// Package lookups reads the tables and secret keys that the plugin's stage pins. They are available
// in every kind of plugin, from its configuration on.
//
// The event fails with plugin_denied if the stage does not pin the lookup, if a row is read from a
// secret lookup, or if [HMAC] names a table or a secret that does not exist. A name or key that is
// not valid UTF-8 causes a panic.
package lookups

import (
	"encoding/json"
	"fmt"

	"millrace.invalid/sdk/internal/host"
	"millrace.invalid/sdk/plugin"
)

// Get returns the row with exactly this key as JSON text, or nil if there is none.
func Get(name, key string) json.RawMessage {
	return host.Row(host.Text(name), host.Text(key))
}

// Floor returns the row with the greatest key up to key as JSON text, or nil if there is none.
//
// If all keys of the table are decimal numbers, such as 7, 007 or -1.5, they are compared by value,
// and a key that is not such a number finds nothing. Otherwise they are compared by their bytes.
func Floor(name, key string) json.RawMessage {
	return host.FloorRow(host.Text(name), host.Text(key))
}

// GetJSON decodes the row that [Get] finds into target. Its error rejects the event with the code
// invalid_row. The cells of a table from a CSV file are strings.
func GetJSON(name, key string, target any) (isFound bool, err error) {
	return decode(name, Get(name, key), target)
}

// FloorJSON is like [GetJSON], for the row that [Floor] finds.
func FloorJSON(name, key string, target any) (isFound bool, err error) {
	return decode(name, Floor(name, key), target)
}

// HMAC returns the 32 bytes of the HMAC-SHA-256 of data, under the secret key of the lookup name.
func HMAC(name, key string, data []byte) []byte {
	return host.HMAC(host.Text(name), host.Text(key), data)
}

func decode(name string, row []byte, target any) (isFound bool, err error) {
	if row == nil {
		return false, nil
	}

	// The decoder's message can quote the row, and failures are shown to users who may not read it.
	if json.Unmarshal(row, target) != nil {
		detail := fmt.Sprintf("a row of the lookup %s cannot be decoded into %T", name, target)
		return true, plugin.Reject("invalid_row", detail)
	}
	return true, nil
}
