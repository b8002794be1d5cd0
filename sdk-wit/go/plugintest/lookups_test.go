package plugintest_test

import (
	"encoding/hex"
	"strings"
	"testing"

	"millrace.invalid/sdk/lookups"
	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/plugintest"
)

var pinned = plugintest.Setup{
	Tables: map[string]map[string]string{
		"numbers": {"-1.5": `"below"`, "007": `"padded"`, "7": `"seven"`, "010": `"ten"`},
		"words":   {"10": `"ten"`, "9": `"nine"`, "m": `"private"`},
	},
	Secrets: map[string]map[string]string{"keys": {"email": "Jefe"}},
}

func TestFloorComparesNumbersByValueAndOtherKeysByBytes(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{"numbers", "-2", ""}, {"numbers", "-1.50", `"below"`}, {"numbers", "9", `"seven"`},
		{"numbers", "123456789012345678901234567890", `"ten"`}, {"numbers", "1e3", ""},
		{"words", "100", `"ten"`}, {"words", "0", ""}, {"words", "z", `"private"`},
	} {
		err := runOnce(pinned, func(*plugin.Event) error {
			expect(t, string(lookups.Floor(c[0], c[1])), c[2])
			return nil
		})
		expect(t, err, nil)
	}
}

func TestHMACIsThatOfRFC4231(t *testing.T) {
	t.Parallel()
	var digest []byte
	err := runOnce(pinned, func(*plugin.Event) error {
		digest = lookups.HMAC("keys", "email", []byte("what do ya want for nothing?"))
		return nil
	})

	expect(t, err, nil)
	want := "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
	expect(t, hex.EncodeToString(digest), want)
}

func TestARowOfAnotherTypeFailsWithoutShowingIt(t *testing.T) {
	t.Parallel()
	err := runOnce(pinned, func(*plugin.Event) error {
		var text string
		expect(t, must(lookups.GetJSON("numbers", "8", &text)), false)
		expect(t, must(lookups.GetJSON("numbers", "007", &text)), true)
		expect(t, text, "padded")

		_, err := lookups.GetJSON("words", "m", new(int))
		return err
	})

	expect(t, plugintest.Code(err), "invalid_row")
	expect(t, strings.Contains(err.Error(), "private"), false)
}

func TestADenialCannotBeIgnored(t *testing.T) {
	t.Parallel()
	for _, use := range []func(){
		func() { lookups.Get("unpinned", "a") },
		func() { lookups.Floor("keys", "email") },
		func() { lookups.HMAC("words", "m", nil) },
		func() { lookups.HMAC("keys", "missing", nil) },
	} {
		err := runOnce(pinned, func(*plugin.Event) error {
			use()
			return nil
		})
		expect(t, plugintest.Code(err), "plugin_denied")
	}
}

func TestARowMustBeJSON(t *testing.T) {
	setup := plugintest.Setup{Tables: map[string]map[string]string{"t": {"a": "text"}}}
	if _, err := plugintest.NewTransform(scripted{}.configure, setup); err == nil {
		t.Error("the table was accepted")
	}
}
