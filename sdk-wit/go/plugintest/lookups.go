package plugintest

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strings"
)

var decimal = regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?$`)

// checkTables refuses what the broker would not store.
func checkTables(tables map[string]map[string]string) error {
	for name, rows := range tables {
		for key, row := range rows {
			if !json.Valid([]byte(row)) {
				return fmt.Errorf("the row %q of the table %s is not JSON: %s", key, name, row)
			}
		}
	}
	return nil
}

func (b *broker) deny(format string, values ...any) {
	b.lock.Lock()
	defer b.lock.Unlock()
	b.end("plugin_denied", format, values...)
}

func (b *broker) rows(name string) map[string]string {
	rows, isTable := b.harness.setup.Tables[name]
	if _, isSecret := b.harness.setup.Secrets[name]; isSecret {
		b.deny("the lookup %s is secret, so only HMAC can use it", name)
	} else if !isTable {
		b.deny("the stage does not pin the lookup %s", name)
	}
	return rows
}

func (b *broker) Row(name, key string) []byte {
	row, isFound := b.rows(name)[key]
	if !isFound {
		return nil
	}
	return []byte(row)
}

func (b *broker) FloorRow(name, key string) []byte {
	rows := b.rows(name)
	keys := slices.Sorted(maps.Keys(rows))

	compare := strings.Compare
	if !slices.ContainsFunc(keys, func(key string) bool { return !decimal.MatchString(key) }) {
		if !decimal.MatchString(key) {
			return nil
		}
		// Among equal numbers, such as 007 and 7, the last one by bytes wins.
		compare = compareDecimals
		slices.SortStableFunc(keys, compare)
	}

	for _, candidate := range slices.Backward(keys) {
		if compare(candidate, key) <= 0 {
			return []byte(rows[candidate])
		}
	}
	return nil
}

func compareDecimals(left, right string) int {
	leftNumber, _ := new(big.Rat).SetString(left)
	rightNumber, _ := new(big.Rat).SetString(right)
	return leftNumber.Cmp(rightNumber)
}

func (b *broker) HMAC(name, key string, data []byte) []byte {
	secret, isFound := b.harness.setup.Secrets[name][key]
	if !isFound {
		b.deny("the stage pins no secret lookup %s with the secret %s", name, key)
	}

	digest := hmac.New(sha256.New, []byte(secret))
	digest.Write(data)
	return digest.Sum(nil)
}
