package peer

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

const (
	// maxRedactedBytes bounds the remembered texts.
	maxRedactedBytes = 16 << 20
	// redactionRetryDelay is long, because a failed scan may have read all Secrets and pods.
	redactionRetryDelay = 3 * time.Minute
)

// liveRedactor redacts the quotes on the console's pages. It reads all secret values once. Before it redacts a text that it
// has not seen, it adds the values that were written since, so it is never older than the text.
type liveRedactor struct {
	addSecrets func(ctx context.Context, redactor *redact.Redactor, from int64) (next int64, err error)

	mu      sync.Mutex
	state   *redactionState
	running chan struct{} // It is closed when an update ends, and nil if none runs.
	idle    *time.Timer
}

// redactionState is dropped as a whole when no console is open. Only the running update uses redactor and next.
type redactionState struct {
	redactor *redact.Redactor
	next     int64
	redacted map[string]string
	size     int
	err      error
	retryAt  time.Time
}

// apply redacts the page's quotes, and leaves out those that it cannot redact yet.
func (r *liveRedactor) apply(ctx context.Context, page *consoleapi.Page) {
	quotes := map[string]string{}
	eachText(page, func(kind textKind, text string) {
		if withoutQuote(kind, text) != text {
			quotes[text] = ""
		}
	})
	err := r.fill(ctx, quotes)
	scrub(page, func(kind textKind, text string) string {
		if redacted := quotes[text]; redacted != "" {
			return redacted
		}
		return withoutQuote(kind, text)
	})
	if err != nil && !errors.Is(err, errPending) {
		page.Gaps = append(page.Gaps, "The details of messages are left out, because not all secret values could be read for redaction. `controld status` on a peer shows them.")
	}
}

// fill sets the values of texts to the redacted keys, as far as they are known within a short time.
func (r *liveRedactor) fill(ctx context.Context, texts map[string]string) error {
	if len(texts) == 0 {
		return nil
	}
	running, err := r.lookUp(ctx, texts, true)
	if running == nil {
		return err
	}
	select {
	case <-running:
	case <-time.After(refreshWait):
	case <-ctx.Done():
	}
	_, err = r.lookUp(ctx, texts, false)
	return err
}

// lookUp fills in the known texts. If some are missing, it returns an error, and the update that is running, if any.
func (r *liveRedactor) lookUp(ctx context.Context, texts map[string]string, startUpdate bool) (<-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.use()
	var missing []string
	for text := range texts {
		if texts[text] = s.redacted[text]; texts[text] == "" {
			missing = append(missing, text)
		}
	}
	switch {
	case len(missing) == 0:
		return nil, nil
	case time.Now().Before(s.retryAt):
		return nil, s.err
	case r.running == nil && startUpdate:
		r.running = make(chan struct{})
		go r.update(context.WithoutCancel(ctx), s, missing)
	}
	return r.running, errPending
}

// use needs r.mu.
func (r *liveRedactor) use() *redactionState {
	if r.idle == nil {
		r.idle = time.AfterFunc(idleLifetime, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.state = nil
		})
	}
	r.idle.Reset(idleLifetime)
	if r.state == nil {
		r.state = &redactionState{redactor: redact.New(), redacted: map[string]string{}}
	}
	return r.state
}

func (r *liveRedactor) update(ctx context.Context, s *redactionState, texts []string) {
	next, err := r.addSecrets(ctx, s.redactor, s.next)
	redacted, size := map[string]string{}, 0
	if err == nil {
		s.next = next
		for _, text := range texts {
			redacted[text] = s.redactor.Text(text)
			size += len(text)
		}
	} else {
		s.redactor, s.next = redact.New(), 0 // The old one may be full of values that no longer exist.
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.err = err; err != nil {
		s.retryAt = time.Now().Add(redactionRetryDelay)
	}
	if s.size += size; s.size > maxRedactedBytes {
		s.redacted, s.size = map[string]string{}, size
	}
	maps.Copy(s.redacted, redacted)
	close(r.running)
	r.running = nil
}
