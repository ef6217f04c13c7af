package apiserver

import (
	"fmt"
	"log/slog"
	"reflect"
	"time"

	genericapiserver "k8s.io/apiserver/pkg/server"
	flowcontrolrest "k8s.io/kubernetes/pkg/registry/flowcontrol/rest"
	rbacrest "k8s.io/kubernetes/pkg/registry/rbac/rest"
	schedulingrest "k8s.io/kubernetes/pkg/registry/scheduling/rest"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// startHookPause is the time between two attempts of a post-start hook.
const startHookPause = 5 * time.Second

type startHook = genericapiserver.PostStartHookFunc

// startHookWrappers lists the post-start hooks that fail if the store is slow or has no quorum, or if admission rejects
// their objects. Upstream then ends the process. Here, that would also remove a Raft voter, which would add load by
// reading the whole store again.
func (s *Server) startHookWrappers() map[string]func(name string, hook startHook) startHook {
	return map[string]func(name string, hook startHook) startHook{
		bootstrapHook:                     repeatStartHook,
		rbacrest.PostStartHookName:        repeatStartHook,
		schedulingrest.PostStartHookName:  repeatStartHook,
		flowcontrolrest.PostStartHookName: repeatStartHook,
		"start-service-ip-repair-controllers": func(name string, hook startHook) startHook {
			return tolerateStartHook(name, hook, s.repairClusterIPs)
		},
	}
}

// wrapStartHooks applies startHookWrappers. Upstream can disable a hook, but has no way to replace it or to call it.
func (s *Server) wrapStartHooks() error {
	hooks := s.front.GenericAPIServer.PostStartHooks()
	for name, wrap := range s.startHookWrappers() {
		entry, ok := hooks[name]
		if !ok { // The configuration has disabled its API.
			continue
		}
		field := reflect.ValueOf(&entry).Elem().FieldByName("hook")
		if !field.IsValid() || field.Type() != reflect.TypeFor[startHook]() {
			return fmt.Errorf("the post-start hook %s has the unexpected type %T", name, entry)
		}
		hook := (*startHook)(field.Addr().UnsafePointer())
		*hook = wrap(name, *hook)
		hooks[name] = entry
	}
	return nil
}

// repeatStartHook keeps the server unready until the hook succeeds.
func repeatStartHook(name string, hook startHook) startHook {
	return func(ctx genericapiserver.PostStartHookContext) error {
		for err := hook(ctx); err != nil && ctx.Err() == nil; err = hook(ctx) {
			slog.Warn("cannot write the API server's built-in objects; this peer stays unready and retries. Check the quorum, the peers' CPUs and the admission webhooks", "hook", name, "err", err)
			if !delay.Sleep(ctx, startHookPause) {
				return nil
			}
		}
		return nil
	}
}

// tolerateStartHook is for a hook that starts loops, and only waits for their first pass. It must not run twice, so
// replacement takes over the loops that its failure may have ended.
func tolerateStartHook(name string, hook startHook, replacement func(genericapiserver.PostStartHookContext)) startHook {
	return func(ctx genericapiserver.PostStartHookContext) error {
		if err := hook(ctx); err != nil && ctx.Err() == nil {
			slog.Warn("the first check of the Services' addresses and ports has not succeeded yet; the API server starts, and retries it", "hook", name, "err", err)
			go replacement(ctx)
		}
		return nil
	}
}
