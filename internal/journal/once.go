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
	quietFor = 2 * time.Minute
	patience = 3
	// repeatInterval is how often a persistent message is logged again, with a repeat count.
	remindEvery = 10 * time.Minute
	// burstLimit is how many records with the same message and component, but different attributes, are logged per
	// burstWindow. The rest are summarized at the end of the window.
	crowd    = 10
	crowdFor = time.Minute
	// maxTracked limits the number of distinct messages that are tracked.
	maxFaults = 2000
)

// Deduplicate returns a handler that passes a warning or error to next when it first occurs, and periodically while it
// repeats. Suppressed records are logged at debug level. Records below warning level pass unchanged.
func Once(next slog.Handler) slog.Handler {
	return once{next: next, mem: &memory{faults: map[string]*fault{}, crowds: map[string]*gathering{}}}
}

type asked struct{}

// WithoutDeduplication returns a context whose records are always logged. Use it for the result of an operator's
// action, such as a reload.
func Asked(ctx context.Context) context.Context { return context.WithValue(ctx, asked{}, true) }

type once struct {
	next  slog.Handler
	mem   *memory // shared by all derived loggers
	about string  // fingerprint of the logger's attributes
	part  string  // fingerprint of the attributes in componentKeys
}

// componentKeys are the attributes that name a component of the program, rather than an object such as a pod.
var parts = map[string]bool{"component": true, "controller": true, "from": true, "lib": true, "part": true}

func (h once) Enabled(ctx context.Context, l slog.Level) bool { return h.next.Enabled(ctx, l) }

func (h once) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := once{h.next.WithAttrs(attrs), h.mem, h.about, h.part}
	for _, a := range attrs {
		next.about += subject(a)
		if parts[a.Key] {
			next.part += subject(a)
		}
	}
	return next
}

func (h once) WithGroup(name string) slog.Handler {
	return once{h.next.WithGroup(name), h.mem, h.about + " " + name + ".", h.part}
}

func (h once) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn || ctx.Value(asked{}) != nil {
		return h.next.Handle(ctx, r)
	}
	key := r.Level.String() + " " + lasting(r.Message) + h.about
	r.Attrs(func(a slog.Attr) bool {
		key += subject(a)
		return true
	})
	say, met := h.mem.meet(key, r.Message+h.part, func(others int) {
		r := r.Clone()
		r.Time = time.Now()
		if others > 0 {
			r.AddAttrs(slog.Int("others", others))
		}
		_ = h.next.Handle(context.Background(), r) // A logging error cannot be reported anywhere.
	})
	if !say {
		if r.Level = slog.LevelDebug; !h.next.Enabled(ctx, r.Level) {
			return nil
		}
	}
	if met > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("repeated", met))
	}
	return h.next.Handle(ctx, r)
}

// fingerprint returns the part of an attribute that identifies a message. It omits numbers, times, durations and
// request IDs, which differ between repeats.
func subject(a slog.Attr) string {
	if a.Key == "auditID" {
		return ""
	}
	switch v := a.Value.Resolve(); v.Kind() {
	case slog.KindString, slog.KindAny:
		return " " + a.Key + "=" + lasting(fmt.Sprint(v.Any()))
	case slog.KindGroup:
		var b strings.Builder
		for _, in := range v.Group() {
			b.WriteString(subject(in))
		}
		return " " + a.Key + ".(" + b.String() + ")"
	case slog.KindBool:
		return " " + a.Key + "=" + v.String()
	}
	return ""
}

// volatileText matches the text that differs between repeats of an error: source ports, durations, timestamps, and
// numbers too long to be part of a name.
var passing = regexp.MustCompile(`:\d+->|\b(?:\d+(?:\.\d+)?(?:ns|µs|us|ms|s|m|h))+\b|\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d\S*|\b\d{5,}\b|\b0x[0-9a-f]+\b`)

func lasting(text string) string { return passing.ReplaceAllString(text, "#") }

// history tracks recent warnings and errors.
type memory struct {
	mu     sync.Mutex
	faults map[string]*fault
	crowds map[string]*gathering // by message and component
}

// messageState tracks the occurrences of one distinct message.
type fault struct {
	said, met time.Time
	pause     time.Duration // between the last two occurrences
	kept      int           // occurrences since the message was last logged
}

func (f *fault) over(now time.Time) bool { return now.Sub(f.met) > max(quietFor, patience*f.pause) }

// burst counts the records with one message and component in a burstWindow.
type gathering struct {
	since        time.Time
	said, others int
	sum          func(others int) // logs the last suppressed record
}

// record notes an occurrence of a message. It returns whether to log it, and how often it occurred since it was last
// logged. A record beyond burstLimit is suppressed. For the last such record, summarize is called at the end of the
// window.
func (m *memory) meet(key, kind string, sum func(others int)) (say bool, repeated int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	f := m.faults[key]
	switch {
	case f == nil || f.over(now):
		m.forget(now)
		m.faults[key] = &fault{said: now, met: now}
	case now.Sub(f.said) < remindEvery:
		f.pause, f.met = now.Sub(f.met), now
		f.kept++
		return false, 0
	default:
		repeated = f.kept + 1
		f.pause, f.met, f.said, f.kept = now.Sub(f.met), now, now, 0
	}
	g := m.crowds[kind]
	if g == nil || now.Sub(g.since) >= crowdFor {
		g = &gathering{since: now}
		m.crowds[kind] = g
	}
	if g.said < crowd {
		g.said++
		return true, repeated
	}
	if g.others++; g.others == 1 {
		time.AfterFunc(crowdFor-now.Sub(g.since), func() {
			m.mu.Lock()
			others, sum := g.others-1, g.sum
			m.mu.Unlock()
			sum(others)
		})
	}
	g.sum = sum
	return false, 0
}

// evict drops expired entries once maxTracked is reached. If none has expired it drops all, so some messages are logged
// again.
func (m *memory) forget(now time.Time) {
	if len(m.faults) < maxFaults {
		return
	}
	for key, f := range m.faults {
		if f.over(now) {
			delete(m.faults, key)
		}
	}
	if len(m.faults) >= maxFaults {
		clear(m.faults)
	}
	for kind, g := range m.crowds {
		if now.Sub(g.since) >= crowdFor {
			delete(m.crowds, kind)
		}
	}
}
