package instance

import (
	"errors"
	"fmt"
	"runtime"
	"strings"

	"millrace.invalid/sdk/log"
	"millrace.invalid/sdk/plugin"
)

const (
	sdkPrefix = "millrace.invalid/sdk/"
	// A failure's detail has 1 KiB, and the innermost calls say most.
	placesMax = 5
)

// Call runs a plugin's code, and returns its error or panic as a failure.
func Call(code func() error) *plugin.Failure {
	var failure *plugin.Failure
	err := guard(func() error {
		err := code()
		if err != nil && errors.As(err, &failure) && failure == nil {
			return errors.New("the error is a nil *plugin.Failure; return a plain nil")
		}
		return err
	})

	if err != nil && failure == nil {
		return &plugin.Failure{Code: "uncaught_error", Detail: fmt.Sprint(err)}
	}
	return failure
}

// guard turns a panic into an error with its message and place, and logs that.
func guard(code func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v%s", cause, places())
			log.Errorf("%v", err)
		}
	}()
	return code()
}

// places lists the calls that led to the current panic, except those in the runtime and the SDK.
func places() string {
	var counters [32]uintptr
	const ownFrames = 3 // runtime.Callers, places and its deferred caller.
	frames := runtime.CallersFrames(counters[:runtime.Callers(ownFrames, counters[:])])

	var lines []string
	for len(lines) < placesMax {
		frame, hasMore := frames.Next()
		if !hasMore || frame.Function == sdkPrefix+"internal/instance.guard" {
			break
		}
		if !isInternal(frame) {
			place := fmt.Sprintf("\n  at %s (%s:%d)", frame.Function, frame.File, frame.Line)
			lines = append(lines, place)
		}
	}
	return strings.Join(lines, "")
}

func isInternal(frame runtime.Frame) bool {
	if strings.HasSuffix(frame.File, "_test.go") {
		return false
	}
	return strings.HasPrefix(frame.Function, "runtime.") ||
		strings.HasPrefix(frame.Function, sdkPrefix)
}
