package instance

import (
	"unicode/utf8"

	"millrace.invalid/sdk/plugin"
)

// CheckOutputs fails if an output has a value that the broker's interface cannot express.
func CheckOutputs(outputs []plugin.Output) *plugin.Failure {
	for _, output := range outputs {
		if output.Delay != nil && *output.Delay < 0 {
			return BrokenContract("the delay of an output is negative")
		}
		if failure := CheckAttributes(output.Set); failure != nil {
			return failure
		}
	}
	return nil
}

// CheckAttributes fails if a value is not text, rather than let it be altered on the way out.
func CheckAttributes(attributes map[string]string) *plugin.Failure {
	for _, value := range attributes {
		if !utf8.ValidString(value) {
			return BrokenContract("the value of an attribute is not valid UTF-8")
		}
	}
	return nil
}

// BrokenContract returns the failure of an event whose result is invalid.
func BrokenContract(detail string) *plugin.Failure {
	return &plugin.Failure{Code: "plugin_contract", Detail: detail}
}
