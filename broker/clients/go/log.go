package millrace

import (
	"fmt"
	"hash/maphash"
	"log"
	"strings"
	"sync"
	"time"
)

const (
	repeatInterval = 10 * time.Second
	causesMax      = 1000
)

// StructuredLogger takes a message and alternating keys and values. A *slog.Logger is one.
type StructuredLogger interface {
	Info(message string, args ...any)
	Warn(message string, args ...any)
	Error(message string, args ...any)
}

// plainLogger writes each record as one line.
type plainLogger struct{ logger *log.Logger }

func (l plainLogger) Info(message string, args ...any)  { l.write("INFO", message, args) }
func (l plainLogger) Warn(message string, args ...any)  { l.write("WARN", message, args) }
func (l plainLogger) Error(message string, args ...any) { l.write("ERROR", message, args) }

func (l plainLogger) write(level, message string, args []any) {
	line := level + " " + message
	for at := 0; at+1 < len(args); at += 2 {
		value := fmt.Sprint(args[at+1])
		if !isVisible(value) || strings.Contains(value, `"`) {
			value = fmt.Sprintf("%q", value)
		}
		line += fmt.Sprintf(" %s=%s", args[at], value)
	}
	l.logger.Print(line)
}

// throttledLog writes the first record of each cause at once, and then only counts of its repeats.
type throttledLog struct {
	out    StructuredLogger
	seed   maphash.Seed
	mu     sync.Mutex
	causes map[uint64]*repeats
}

type repeats struct {
	until time.Time
	count int
	timer *time.Timer // Writes the count, even if no further record comes.
	write func(extra ...any)
}

func newThrottledLog(out StructuredLogger) *throttledLog {
	return &throttledLog{out: out, seed: maphash.MakeSeed(), causes: map[uint64]*repeats{}}
}

func (l *throttledLog) warn(cause, message string, args ...any) {
	l.record(l.out.Warn, cause, message, args)
}

func (l *throttledLog) error(cause, message string, args ...any) {
	l.record(l.out.Error, cause, message, args)
}

func (l *throttledLog) record(level func(string, ...any), cause, message string, args []any) {
	key := maphash.String(l.seed, message+"\n"+cause)
	write := func(extra ...any) {
		level("millrace: "+message, append(args[:len(args):len(args)], extra...)...)
	}
	l.mu.Lock()
	if r := l.causes[key]; r != nil && (r.count > 0 || time.Now().Before(r.until)) {
		if r.count++; r.count == 1 {
			r.write = write
			r.timer = time.AfterFunc(time.Until(r.until), func() { l.writeCount(r) })
		}
		l.mu.Unlock()
		return
	}
	l.causes[key] = &repeats{until: time.Now().Add(repeatInterval)}
	isFull := len(l.causes) > causesMax
	l.mu.Unlock()
	write()
	if isFull {
		l.flush()
	}
}

func (l *throttledLog) writeCount(r *repeats) {
	l.mu.Lock()
	last := *r
	*r = repeats{until: time.Now().Add(repeatInterval)}
	l.mu.Unlock()
	if last.count > 0 {
		last.timer.Stop()
		last.write("repeats", last.count)
	}
}

// flush writes the outstanding counts, and forgets all causes.
func (l *throttledLog) flush() {
	l.mu.Lock()
	causes := l.causes
	l.causes = map[uint64]*repeats{}
	l.mu.Unlock()
	for _, r := range causes {
		l.writeCount(r)
	}
}
