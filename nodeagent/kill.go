package nodeagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/probes"
)

const minStopGrace = pods.LastGrace // left for a container whose hook used the grace up

// stopContainer stops one container, aside: preStop hook, stop signal, and
// at the end of the grace the kill. A second call for the same container, with
// less grace, overtakes the first.
func (w *worker) stopContainer(ctx context.Context, in pods.Input, s pods.StopOne) {
	deadline := time.Now().Add(s.Grace)
	w.lock(func() {
		w.known.Stopping[s.ID] = deadline
		w.known.Restarting[s.ID] = s.Restart
	})
	if in.Pod != nil {
		w.deps.events.container(in.Pod, s.Name, v1.EventTypeNormal, "Killing", killMessage(s))
	}
	w.log.Info("stopping container", "container", s.Name, "id", s.ID, "grace", s.Grace.Round(time.Second), "why", s.Reason)
	w.aside(func() {
		grace := s.Grace
		if s.Hook && w.preStop(ctx, in, s) {
			grace = max(time.Until(deadline), minStopGrace)
		}
		if ctx.Err() != nil {
			return // the agent ends; its successor goes on
		}
		err := w.deps.runtime.StopContainer(ctx, s.ID, int64((grace+time.Second-1)/time.Second))
		if err != nil && !cri.IsNotFound(err) && ctx.Err() == nil {
			w.log.Warn("cannot stop the container; retrying", "container", s.Name, "id", s.ID, "err", err)
			w.reportSyncError("stop container "+s.Name, killError{fmt.Errorf("stop container %s: %w", s.Name, err)})
			select { // not in a circle
			case <-time.After(2 * time.Second):
			case <-ctx.Done():
			}
		}
		w.lock(func() {
			if w.known.Stopping[s.ID].Equal(deadline) {
				delete(w.known.Stopping, s.ID)
			}
		})
	})
}

// runHook runs the preStop hook of a sidecar whose turn to stop has not come, aside.
func (w *worker) runHook(ctx context.Context, in pods.Input, s pods.StopOne) {
	w.lock(func() { w.known.Hooked[s.ID] = false })
	w.aside(func() {
		w.preStop(ctx, in, s)
		w.lock(func() { w.known.Hooked[s.ID] = true })
	})
}

// preStop runs a container's hook within its grace, and says whether it has one.
func (w *worker) preStop(ctx context.Context, in pods.Input, s pods.StopOne) bool {
	if in.Pod == nil {
		return false
	}
	spec := containerOf(in.Pod, s.Name)
	if spec == nil || spec.Lifecycle == nil || spec.Lifecycle.PreStop == nil {
		return false
	}
	within, cancel := context.WithTimeout(ctx, s.Grace)
	defer cancel()
	if err := w.hook(within, in.Pod, spec, spec.Lifecycle.PreStop, s.ID, ipOf(in.Pod, in.ReadySandbox(), w.deps.network)); err != nil && ctx.Err() == nil {
		w.deps.events.container(in.Pod, s.Name, v1.EventTypeWarning, "FailedPreStopHook", "PreStopHook failed: "+err.Error())
	}
	return true
}

// noteEnd notes since when the pod ends by itself, and forgets hooks that ran for a shutdown that was called off.
func (w *worker) noteEnd(in pods.Input, d pods.Decision) {
	w.lock(func() {
		if d.Done {
			w.known.Ending = cmp.Or(w.known.Ending, in.Now)
		} else if w.known.Ending = (time.Time{}); in.Pause == nil {
			clear(w.known.Hooked)
		}
	})
}

func killMessage(s pods.StopOne) string {
	if s.Reason == "" || s.Reason == "Stopping container" {
		return "Stopping container " + s.Name
	}
	return s.Reason
}

// hook runs a lifecycle handler of a container, for as long as ctx lasts.
func (w *worker) hook(ctx context.Context, pod *v1.Pod, c *v1.Container, h *v1.LifecycleHandler, id, ip string) error {
	switch {
	case h.Exec != nil:
		var timeout time.Duration // none
		if deadline, ok := ctx.Deadline(); ok {
			timeout = max(time.Until(deadline), time.Millisecond)
		}
		stdout, stderr, err := w.deps.runtime.ExecSync(ctx, id, h.Exec.Command, timeout)
		var exit *cri.ExitError
		if errors.As(err, &exit) {
			return fmt.Errorf("command %q: %w: %s", h.Exec.Command, err, head(append(stdout, stderr...)))
		}
		if err != nil {
			return fmt.Errorf("command %q: %w", h.Exec.Command, err)
		}
		return nil
	case h.HTTPGet != nil:
		req, err := probes.HTTPRequest(ctx, h.HTTPGet, c, ip, "kube-lifecycle/1.37")
		if err != nil {
			return err
		}
		resp, err := probes.Client(h.HTTPGet, 0).Do(req)
		if errors.Is(err, http.ErrSchemeMismatch) {
			// Kubernetes once ignored the scheme of hooks, so manifests exist that name HTTPS for a plain server.
			req.URL.Scheme = "http"
			req.Header.Del("Authorization")
			if resp, err = probes.Client(h.HTTPGet, 0).Do(req); err == nil {
				w.deps.events.pod(pod, v1.EventTypeWarning, "LifecycleHTTPFallback", "The hook's scheme is HTTPS, but "+req.URL.Host+" speaks HTTP; the request was repeated without TLS")
			}
		}
		if err != nil {
			return fmt.Errorf("http hook of container %s in pod %s/%s: %w", c.Name, pod.Namespace, pod.Name, err)
		}
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 10<<10))
		return nil
	case h.Sleep != nil:
		t := time.NewTimer(time.Duration(h.Sleep.Seconds) * time.Second)
		defer t.Stop()
		select {
		case <-t.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return fmt.Errorf("hook of container %s has no supported handler", c.Name)
}

func head(b []byte) string {
	const most = 1024
	if len(b) > most {
		b = b[:most]
	}
	return string(b)
}
