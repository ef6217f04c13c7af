package etcdapi

import (
	"context"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tripod-cluster/tripod/store"
)

// laggingFollower applies a pending change only when a request waits for the read index.
type laggingFollower struct {
	store.Proposer
	pending chan func() error
}

func (f laggingFollower) ReadIndex(ctx context.Context) error {
	select {
	case apply := <-f.pending:
		return apply()
	default:
		return f.Proposer.ReadIndex(ctx)
	}
}

func TestLinearizableReads_AuthorizeAfterReadIndex(t *testing.T) {
	ctx := testContext(t)
	for name, read := range map[string]func(*clientv3.Client) (any, error){
		"MemberList": func(c *clientv3.Client) (any, error) { return c.MemberList(ctx) },
		"Range":      func(c *clientv3.Client) (any, error) { return c.Get(ctx, "a") },
		"Txn":        func(c *clientv3.Client) (any, error) { return c.Txn(ctx).Then(clientv3.OpGet("a")).Commit() },
	} {
		pending := make(chan func() error, 1)
		g := newAuthRig(t, func(c *Config) { c.Proposer = laggingFollower{c.Proposer, pending} })
		root := g.as(t, "root")
		pending <- func() error {
			_, err := root.AuthDisable(ctx)
			return err
		}
		if _, err := read(g.client); err != nil {
			t.Errorf("an anonymous %s after authentication was disabled: got %v, want success", name, err)
		}
	}
}
