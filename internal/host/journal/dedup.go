package journal

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	// A message counts as new again after it has not occurred for quietPeriod, or for backoffFactor times its last
	// interval if that is longer. The factor covers retries with backoff.
	quietPeriod   = 2 * time.Minute
	backoffFactor = 3
	// repeatInterval is how often a persistent message is logged again, with a repeat count.
	repeatInterval = 10 * time.Minute
	// burstLimit is how many records with the same message and component, but different attributes, are logged per
	// burstWindow. The rest are summarized at the end of the window.
	burstLimit  = 10
	burstWindow = time.Minute
	// maxTrackedMessages limits the number of distinct messages that are tracked.
	maxTrackedMessages = 2000
)

// Deduplicate returns a handler that passes a warning or error to next when it first occurs, and periodically while it
// repeats. Suppressed records are logged at debug level. Records below warning level pass unchanged.
func Deduplicate(next slog.Handler) slog.Handler {
	return dedupHandler{next: next, history: &history{messages: map[string]*messageState{}, bursts: map[string]*burst{}}}
}

type noDedupKey struct{}

// WithoutDeduplication returns a context whose records are always logged. Use it for the result of an operator's
// action, such as a reload.
func WithoutDeduplication(ctx context.Context) context.Context {
	return context.WithValue(ctx, noDedupKey{}, true)
}

type dedupHandler struct {
	next                 slog.Handler
	history              *history // shared by all derived loggers
	attrsFingerprint     string   // fingerprint of the logger's attributes
	componentFingerprint string   // fingerprint of the attributes in componentKeys
}

// componentKeys are the attributes that name a component of the program, rather than an object such as a pod.
var componentKeys = map[string]bool{"component": true, "controller": true, "from": true, "lib": true, "part": true}

func (h dedupHandler) Enabled(ctx context.Context, l slog.Level) bool { return h.next.Enabled(ctx, l) }

func (h dedupHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := dedupHandler{h.next.WithAttrs(attrs), h.history, h.attrsFingerprint, h.componentFingerprint}
	for _, a := range attrs {
		next.attrsFingerprint += fingerprint(a)
		if componentKeys[a.Key] {
			next.componentFingerprint += fingerprint(a)
		}
	}
	return next
}

func (h dedupHandler) WithGroup(name string) slog.Handler {
	return dedupHandler{h.next.WithGroup(name), h.history, h.attrsFingerprint + " " + name + ".", h.componentFingerprint}
}

func (h dedupHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn || ctx.Value(noDedupKey{}) != nil {
		return h.next.Handle(ctx, r)
	}
	key := r.Level.String() + " " + maskVolatileText(r.Message) + h.attrsFingerprint
	r.Attrs(func(a slog.Attr) bool {
		key += fingerprint(a)
		return true
	})
	emit, repeated := h.history.recordAndDecideWhetherToLog(key, r.Message+h.componentFingerprint, func(others int) {
		r := r.Clone()
		r.Time = time.Now()
		if others > 0 {
			r.AddAttrs(slog.Int("others", others))
		}
		_ = h.next.Handle(context.Background(), r) // A logging error cannot be reported anywhere.
	})
	if !emit {
		if r.Level = slog.LevelDebug; !h.next.Enabled(ctx, r.Level) {
			return nil
		}
	}
	if repeated > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("repeated", repeated))
	}
	return h.next.Handle(ctx, r)
}

// fingerprint returns the part of an attribute that identifies a message. It omits numbers, times, durations and
// request IDs, which differ between repeats.
func fingerprint(a slog.Attr) string {
	if a.Key == "auditID" {
		return ""
	}
	switch v := a.Value.Resolve(); v.Kind() {
	case slog.KindString, slog.KindAny:
		return " " + a.Key + "=" + maskVolatileText(fmt.Sprint(v.Any()))
	case slog.KindGroup:
		var b strings.Builder
		for _, in := range v.Group() {
			b.WriteString(fingerprint(in))
		}
		return " " + a.Key + ".(" + b.String() + ")"
	case slog.KindBool:
		return " " + a.Key + "=" + v.String()
	}
	return ""
}

// volatileTextPattern matches the text that differs between repeats of an error: source ports, durations, timestamps, and
// numbers too long to be part of a name.
var volatileTextPattern = regexp.MustCompile(`:\d+->|\b(?:\d+(?:\.\d+)?(?:ns|µs|us|ms|s|m|h))+\b|\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d\S*|\b\d{5,}\b|\b0x[0-9a-f]+\b`)

func maskVolatileText(text string) string { return volatileTextPattern.ReplaceAllString(text, "#") }

// history tracks recent warnings and errors.
type history struct {
	mu       sync.Mutex
	messages map[string]*messageState
	bursts   map[string]*burst // by message and component
}

// messageState tracks the occurrences of one distinct message.
type messageState struct {
	lastLogged, lastSeen time.Time
	lastRepeatInterval   time.Duration // between the last two occurrences
	suppressedCount      int           // occurrences since the message was last logged
}

func (f *messageState) expired(now time.Time) bool {
	return now.Sub(f.lastSeen) > max(quietPeriod, backoffFactor*f.lastRepeatInterval)
}

// burst counts the records with one message and component in a burstWindow.
type burst struct {
	windowStart                  time.Time
	loggedCount, suppressedCount int
	logSummary                   func(suppressedCount int) // logs the last suppressed record
}

// recordAndDecideWhetherToLog notes an occurrence of a message. It returns whether to log it, and how often it occurred since it was last
// logged. A record beyond burstLimit is suppressed. For the last such record, summarize is called at the end of the
// window.
func (m *history) recordAndDecideWhetherToLog(key, kind string, summarize func(others int)) (emit bool, repeated int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	f := m.messages[key]
	switch {
	case f == nil || f.expired(now):
		m.evict(now)
		m.messages[key] = &messageState{lastLogged: now, lastSeen: now}
	case now.Sub(f.lastLogged) < repeatInterval:
		f.lastRepeatInterval, f.lastSeen = now.Sub(f.lastSeen), now
		f.suppressedCount++
		return false, 0
	default:
		repeated = f.suppressedCount + 1
		f.lastRepeatInterval, f.lastSeen, f.lastLogged, f.suppressedCount = now.Sub(f.lastSeen), now, now, 0
	}
	g := m.bursts[kind]
	if g == nil || now.Sub(g.windowStart) >= burstWindow {
		g = &burst{windowStart: now}
		m.bursts[kind] = g
	}
	if g.loggedCount < burstLimit {
		g.loggedCount++
		return true, repeated
	}
	if g.suppressedCount++; g.suppressedCount == 1 {
		time.AfterFunc(burstWindow-now.Sub(g.windowStart), func() {
			m.mu.Lock()
			others, summarize := g.suppressedCount-1, g.logSummary
			m.mu.Unlock()
			summarize(others)
		})
	}
	g.logSummary = summarize
	return false, 0
}

// evict drops expired entries once maxTrackedMessages is reached. If none has expired it drops all, so some messages are logged
// again.
func (m *history) evict(now time.Time) {
	if len(m.messages) < maxTrackedMessages {
		return
	}
	for key, f := range m.messages {
		if f.expired(now) {
			delete(m.messages, key)
		}
	}
	if len(m.messages) >= maxTrackedMessages {
		clear(m.messages)
	}
	for kind, g := range m.bursts {
		if now.Sub(g.windowStart) >= burstWindow {
			delete(m.bursts, kind)
		}
	}
}
