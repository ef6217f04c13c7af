package coordinator

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestRefresh_DoesNotWaitForAnEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		ctx, cancel := context.WithCancel(t.Context())
		var maintainer sync.WaitGroup
		defer maintainer.Wait()
		defer cancel()
		open := f.summary.open
		f.summary.open = func(ctx context.Context, _ sitebackup.Access) (session, error) {
			<-ctx.Done()
			return session{}, ctx.Err()
		}
		maintainer.Go(func() { f.summary.maintain(ctx) })
		synctest.Wait()
		f.summary.open = open
		refreshed := make(chan struct{})
		maintainer.Go(func() {
			f.summary.refresh(ctx)
			close(refreshed)
		})
		synctest.Wait()
		select {
		case <-refreshed:
		default:
			t.Error("got a refresh that waits, want it to replace the read that hangs")
		}
	})
}

// silentStore has kept a call waiting for 40 seconds.
type silentStore struct{ sitebackup.ObjectStore }

func (silentStore) LongestWait() time.Duration { return 40 * time.Second }

func TestStatus_ShowsAWaitForTheDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureWithoutRestic(t)
		f.Store = silentStore{f.Store}
		f.job = func(ctx context.Context) ([]sitebackup.VolumeResult, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		_, err := f.create(t.Context(), false)
		must(t, err)
		<-time.After(progressInterval)
		status, err := f.reporter().status()
		must(t, err)
		wantText(t, status.Backup.Progress.Step, "waiting for the destination for 40s")
	})
}
