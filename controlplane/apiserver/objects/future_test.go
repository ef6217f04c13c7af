package objects_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
)

func TestWatch_FromARevisionThatTheClusterDoesNotHave(t *testing.T) {
	r := podRig(t)
	future := r.putPod("here", "a", "", nil) + 1000
	expectWatchEvents(t, startWatch(t.Context(), t, r.newResource(), root, podListOptions("", "", future)), "ERROR 410", watchEndedMarker)
}

func TestWatch_FromARevisionThatThisPeerDoesNotHaveYet(t *testing.T) {
	for _, quorum := range []bool{true, false} {
		r := podRig(t)
		next := r.putPod("here", "a", "", nil) + 1
		r.config.Fresh = func(context.Context) error {
			if !quorum {
				return errors.New("no leader")
			}
			r.putPod("here", "seen", "", nil)
			return nil
		}
		w := startWatch(t.Context(), t, r.newResource(), root, podListOptions("", "", next))
		if !quorum {
			r.putPod("here", "seen", "", nil)
		}
		expectWatchEvents(t, w, fmt.Sprint("ADDED new ", r.putPod("here", "new", "", nil)))
	}
}
