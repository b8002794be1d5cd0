package millrace

import (
	"encoding/json"
	"fmt"
	"strings"
)

// checkOrigin reports whether a response is not a broker's, and then sets its error. At the first
// contact that is a wrong address. Later it is an outage, such as a proxy's page during a restart.
func (t *transport) checkOrigin(r request, answer *response) (isForeign bool) {
	if answer.err == nil && !t.acceptSuccess(r, answer) {
		const text = "the response is not from a Millrace broker; check the URL"
		answer.err = failure(ErrBadAddress, text)
	}
	if answer.isProblem {
		t.hasMetBroker.Store(true)
	}

	isForeign = answer.err != nil && answer.err.kind == ErrBadAddress
	if isForeign && t.hasMetBroker.Load() {
		answer.err = outage(answer)
	}
	return isForeign
}

// acceptSuccess reports whether a successful response can be a broker's, and notes if it must be.
func (t *transport) acceptSuccess(r request, answer *response) bool {
	if r.decode != nil {
		if !r.decode(answer.body) {
			return false
		}
		t.hasMetBroker.Store(true)
		return true
	}

	// The body of any other route is unknown, and outside the API it may be a page.
	if !strings.HasPrefix(r.path, "/v1/") {
		return true
	}
	isPage := len(answer.body) > 0 && !json.Valid(answer.body)
	hasRequestID := answer.requestID != ""
	if hasRequestID && !isPage {
		t.hasMetBroker.Store(true)
	}
	return hasRequestID || !isPage || !t.hasMetBroker.Load()
}

// outage is the error of a foreign response where a broker is known to be.
func outage(answer *response) *Error {
	detail := answer.err.Detail
	if answer.status != 0 {
		detail = fmt.Sprint("the status is ", answer.status)
	}

	err := failure(ErrUnavailable, "%s does not answer as a broker now: %s", answer.node, detail)
	err.Status = answer.status
	err.inDoubt = answer.wasSent || answer.status/100 == 2
	return err
}
