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
)

// startHookPause is the time between two attempts of a post-start hook.
const startHookPause = 5 * time.Second

type startHook = genericapiserver.PostStartHookFunc

// startHookWrappers lists the post-start hooks that fail if the store is slow or has no quorum, or if admission rejects
// their objects. Upstream then ends the process. Here, that would also remove a Raft voter, which would add load by
// reading the whole store again.
var startHookWrappers = map[string]func(name string, hook startHook) startHook{
	bootstrapHook:                         repeatStartHook,
	rbacrest.PostStartHookName:            repeatStartHook,
	schedulingrest.PostStartHookName:      repeatStartHook,
	flowcontrolrest.PostStartHookName:     repeatStartHook,
	"start-service-ip-repair-controllers": tolerateStartHook,
}

// wrapStartHooks applies startHookWrappers. Upstream can disable a hook, but has no way to replace it or to call it.
func wrapStartHooks(server *genericapiserver.GenericAPIServer) error {
	hooks := server.PostStartHooks()
	for name, wrap := range startHookWrappers {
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
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(startHookPause):
			}
		}
		return nil
	}
}

// tolerateStartHook is for a hook that starts loops, and only waits for their first pass. It must not run twice.
func tolerateStartHook(name string, hook startHook) startHook {
	return func(ctx genericapiserver.PostStartHookContext) error {
		if err := hook(ctx); err != nil && ctx.Err() == nil {
			slog.Warn("the first check of the Services' addresses and ports is late; the API server starts without it", "hook", name, "err", err)
		}
		return nil
	}
}
