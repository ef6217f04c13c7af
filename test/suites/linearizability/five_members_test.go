//go:build system

package linearizability

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// twoMemberFaults take two of five members away, and require progress from the other three before the two return.
var twoMemberFaults = []fault{
	{"kill two of five", 10, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return c.withTwoMembers(ctx, r, func(two, others []*member) error {
			for _, m := range two {
				m.mu.Lock()
				defer m.mu.Unlock()
				m.proc.kill()
			}
			return errors.Join(c.awaitWrites(ctx, others), c.start(two[0]), c.start(two[1]))
		})
	}},
	{"cut two of five", 10, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return c.withTwoMembers(ctx, r, func(two, others []*member) error {
			var links []link
			for _, m := range two {
				for _, other := range others {
					links = append(links, link{m.slot, other.slot}, link{other.slot, m.slot})
				}
			}
			heal := c.net.block(r.IntN(2) == 0, links...)
			defer heal()
			return c.awaitWrites(ctx, others)
		})
	}},
}

// withTwoMembers calls inject with two random members, which often include the leader, and with the other members. The
// membership does not change meanwhile.
func (c *cluster) withTwoMembers(ctx context.Context, r *rand.Rand, inject func(two, others []*member) error) error {
	c.reconf.Lock()
	defer c.reconf.Unlock()
	if err := c.awaitReplacements(ctx); err != nil {
		return err
	}
	first := c.anyone(ctx, r)
	rest := slices.Delete(slices.Clone(c.slots), first.slot, first.slot+1)
	r.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	return inject([]*member{first, rest[0]}, rest[1:])
}

// awaitWrites waits until linearizable reads from each member show that the recorded traffic commits new revisions.
func (c *cluster) awaitWrites(ctx context.Context, members []*member) error {
	ctx, cancel := context.WithTimeout(ctx, settleFor)
	defer cancel()
	var target int64
	for _, m := range members {
		err := poll(ctx, func(ctx context.Context) error {
			client, err := c.dial(m)
			if err != nil {
				return err
			}
			defer func() { _ = client.Close() }()
			response, err := client.Get(ctx, "health")
			if err != nil {
				return err
			}
			if target == 0 {
				target = response.Header.Revision + 5
			}
			if response.Header.Revision < target {
				return fmt.Errorf("got revision %d, want %d", response.Header.Revision, target)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("member %d makes no progress with three of five members: %w", m.slot, err)
		}
	}
	return nil
}

func TestLinearizability_FiveMembersLoseTwo(t *testing.T) {
	p := newPlanOfSize(t, cmp.Or(*seedFlag, 5), 5)
	p.count = 1
	p.faults = []fault{{"kill and cut two of five", 1, func(ctx context.Context, c *cluster, r *rand.Rand) error {
		return errors.Join(twoMemberFaults[0].inject(ctx, c, r), twoMemberFaults[1].inject(ctx, c, r))
	}}}
	check(t.Context(), t, p, &totals{faults: map[string]int{}})
}
