package report

import (
	"errors"
	"strings"
	"testing"
)

func TestText_ShowsCephProblem(t *testing.T) {
	r := Report{Hosts: []Host{{Name: "a", CephProblem: "too few copies"}, {Name: "b"}}}
	var summary, details strings.Builder
	if err := errors.Join(r.WriteSummary(&summary), r.WriteDetails(&details)); err != nil {
		t.Fatal(err)
	}
	if strings.Count(summary.String(), "Ceph") != 1 || strings.Count(details.String(), "Ceph") != 1 || !strings.Contains(details.String(), "too few copies") {
		t.Errorf("got\n%s\n%s\nwant Ceph for one host, with the reason in the details", &summary, &details)
	}
}
