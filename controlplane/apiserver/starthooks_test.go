package apiserver

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	genericapiserver "k8s.io/apiserver/pkg/server"
)

// MissingStartHooks returns the hooks that have a wrapper, but that the server does not have.
func (s *Server) MissingStartHooks() []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.startHookWrappers())), func(name string) bool {
		_, ok := s.front.GenericAPIServer.PostStartHooks()[name]
		return ok
	})
}

func TestStartHookWrappers_NeverReturnTheHooksError(t *testing.T) {
	// The replacement calls the hook, so that it is counted.
	tolerate := func(name string, hook startHook) startHook {
		return tolerateStartHook(name, hook, func(ctx genericapiserver.PostStartHookContext) { _ = hook(ctx) })
	}
	for _, c := range []struct {
		name                string
		wrap                func(string, startHook) startHook
		failures, wantCalls int
		uptime              time.Duration
	}{
		{"repeats until it succeeds", repeatStartHook, 100, 101, time.Hour},
		{"repeats until the server stops", repeatStartHook, 100, 3, 3*startHookPause - time.Second},
		{"starts no replacement after a success", tolerate, 0, 1, time.Hour},
		{"starts the replacement after a failure", tolerate, 100, 2, time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.uptime)
				defer cancel()
				calls := 0
				err := c.wrap("test", func(genericapiserver.PostStartHookContext) error {
					if calls++; calls <= c.failures {
						return errors.New("timed out")
					}
					return nil
				})(genericapiserver.PostStartHookContext{Context: ctx})
				synctest.Wait()
				if err != nil || calls != c.wantCalls {
					t.Errorf("got %v after %d calls, want no error after %d", err, calls, c.wantCalls)
				}
			})
		})
	}
}
