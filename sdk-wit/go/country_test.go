package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"millrace.invalid/sdk/plugintest"
)

func TestOrdersGoToTheirCountry(t *testing.T) {
	router, err := plugintest.NewRouter(configure, plugintest.Setup{
		Destinations: []string{"fr", "other"},
	})
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		data, code string
		to         []string
	}{
		{data: `{"total": 5, "country": "fr"}`, to: []string{"fr"}},
		{data: `{"country": "us"}`, to: []string{"other"}},
		{data: `{"country": 33}`, code: "bad_order"},
		{data: `null`, code: "invalid_data"},
		{data: ``, code: "no_data"},
	} {
		to, err := router.Route(plugintest.Event{Data: c.data})
		if !slices.Equal(to, c.to) || plugintest.Code(err) != c.code {
			t.Errorf("%s: got %v, %v", c.data, to, err)
		}
	}
}

func TestTheGuideShowsThisPlugin(t *testing.T) {
	source, _ := os.ReadFile("country.go")
	guide, _ := os.ReadFile("README.md")

	_, code, isFound := strings.Cut(string(source), "package main\n")
	if !isFound || !strings.Contains(string(guide), code) {
		t.Error("README.md does not have the code of country.go")
	}
}
