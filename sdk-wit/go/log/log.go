// Package log writes to the plugin's log, with the formats of package fmt. The broker truncates a
// line to 4 KiB, and keeps 100 lines of each call.
package log

import (
	"fmt"

	"millrace.invalid/sdk/internal/host"
)

// The levels, in the order of the enum in wit/plugin.wit.
const (
	levelTrace = iota
	levelDebug
	levelInfo
	levelWarn
	levelError
)

// Tracef writes a line at the level trace.
func Tracef(format string, values ...any) {
	host.Log(levelTrace, fmt.Sprintf(format, values...))
}

// Debugf writes a line at the level debug.
func Debugf(format string, values ...any) {
	host.Log(levelDebug, fmt.Sprintf(format, values...))
}

// Infof writes a line at the level info.
func Infof(format string, values ...any) {
	host.Log(levelInfo, fmt.Sprintf(format, values...))
}

// Warnf writes a line at the level warn.
func Warnf(format string, values ...any) {
	host.Log(levelWarn, fmt.Sprintf(format, values...))
}

// Errorf writes a line at the level error.
func Errorf(format string, values ...any) {
	host.Log(levelError, fmt.Sprintf(format, values...))
}
