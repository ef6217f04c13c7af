package coordinator

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// barrierRounds is how often each job calls sitebackup.BarrierRoute.
const barrierRounds = 4

var errOtherJobFailed = errors.New("another job of the same pods has failed")

// barriers serves sitebackup.BarrierRoute for the running jobs. The zero value is ready to use.
type barriers struct {
	mu      sync.Mutex
	byToken map[string]*barrier
}

// barrier keeps the jobs of one group in step. barriers.mu guards it.
type barrier struct {
	members map[string]*barrierMember // by token
	round   *barrierRound
	// passed counts the rounds that all jobs have finished. No hook runs before the first.
	passed int
	// failure is the error of the first job that ended before the last round, and failedToken names that job.
	failure     error
	failedToken string
}

type barrierMember struct {
	node, warning string
	waiting       bool
}

type barrierRound struct {
	done chan struct{}
	// These are set before done is closed.
	warnings map[string]string // by token
	err      error
}

// join returns a barrier, and a token for a job on each node.
func (s *barriers) join(nodes []string) (*barrier, []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byToken == nil {
		s.byToken = map[string]*barrier{}
	}
	b := &barrier{members: map[string]*barrierMember{}, round: &barrierRound{done: make(chan struct{})}}
	var tokens []string
	for _, node := range nodes {
		token := rand.Text()
		b.members[token], s.byToken[token] = &barrierMember{node: node}, b
		tokens = append(tokens, token)
	}
	return b, tokens
}

// leave records the end of a job. A node of 0.2.0 ends its job without ever calling the barrier.
func (s *barriers) leave(token string, jobErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.byToken[token]
	delete(s.byToken, token)
	delete(b.members, token)
	switch {
	case b.failure != nil || b.passed == barrierRounds:
	case jobErr != nil:
		b.failure, b.failedToken, b.round.err = jobErr, token, errOtherJobFailed
		close(b.round.done)
	default:
		b.advance()
	}
}

// advance ends the round if all jobs wait for it.
func (b *barrier) advance() {
	isLate := func(m *barrierMember) bool { return !m.waiting }
	if b.failure != nil || len(b.members) == 0 || slices.ContainsFunc(slices.Collect(maps.Values(b.members)), isLate) {
		return
	}
	b.round.warnings = map[string]string{}
	for token, m := range b.members {
		m.waiting, b.round.warnings[token] = false, m.warning
	}
	close(b.round.done)
	b.round = &barrierRound{done: make(chan struct{})}
	b.passed++
}

func (s *barriers) serve(ctx context.Context, request sitebackup.BarrierRequest) (sitebackup.BarrierResult, error) {
	round, err := s.arrive(hostapi.CallingNode(ctx), request)
	if err != nil {
		return sitebackup.BarrierResult{}, err
	}
	select {
	case <-round.done:
	case <-ctx.Done():
		return sitebackup.BarrierResult{}, ctx.Err()
	}
	return sitebackup.BarrierResult{Warnings: round.warningsExcept(request.Token)}, round.err
}

func (s *barriers) arrive(node string, request sitebackup.BarrierRequest) (*barrierRound, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.byToken[request.Token]
	if b == nil || b.members[request.Token].node != node {
		return nil, errors.New("this node has no running backup job with that token")
	}
	round, member := b.round, b.members[request.Token]
	member.waiting, member.warning = true, shorten(request.Warning)
	b.advance()
	return round, nil
}

func (r *barrierRound) warningsExcept(token string) (warnings []string) {
	for other, warning := range r.warnings {
		if other != token && warning != "" {
			warnings = append(warnings, warning)
		}
	}
	slices.Sort(warnings)
	return warnings
}
