package leader

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestFirstUnhealthy_MatchingTasks(t *testing.T) {
	tasks := []peer.DutyStatus{{Name: controllersTask, Healthy: true}, {Name: "store-space"}, {Name: "scheduler", Healthy: true}, {Name: "controller/job", Healthy: true}}
	all := func(string) bool { return true }
	jobs := func(task string) bool { return strings.HasPrefix(task, "controller/") }
	if err := firstUnhealthy(tasks, jobs); err != nil {
		t.Error(err)
	}
	if err := firstUnhealthy(tasks, all); err == nil || err.Error() != "store-space: not healthy" {
		t.Error(err)
	}
	if err := firstUnhealthy([]peer.DutyStatus{{Name: controllersTask, LastError: "refused"}}, jobs); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("the controllers' parent task failed: got %v, want its error", err)
	}
}

func TestCreateTasks_NoneInARestoreDrill(t *testing.T) {
	l := &Term{runner: &Runner{Identity: peer.Identity{Alone: true}, NewTasks: func() []*Task { return []*Task{{name: "virtual-address"}} }}}
	if all := l.createTasks(); len(all) != 0 {
		t.Errorf("got %d leader tasks, want 0", len(all))
	}
}
