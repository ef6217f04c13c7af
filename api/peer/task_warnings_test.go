package peer

import (
	"strconv"
	"strings"
	"testing"
)

func TestLeaderTaskWarnings_CombineOnlyTasksWithoutErrors(t *testing.T) {
	s := Status{Duties: []DutyStatus{{Name: "scheduler", Healthy: true}, {Name: "controller/job", Message: "not started", LastError: "panic"}}}
	for i := range 23 {
		s.Duties = append(s.Duties, DutyStatus{Name: "controller/" + strconv.Itoa(i), Message: "not started"})
	}
	got := s.leaderTaskWarnings()
	if len(got) != 2 || !strings.Contains(got[0].Message, "panic") || !strings.Contains(got[1].Message, "22 more tasks") {
		t.Errorf("got %v, want one warning for the failed controller and one for the other 23", got)
	}
}
