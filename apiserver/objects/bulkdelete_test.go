package objects_test

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/kubernetes/pkg/apis/core"
)

func TestGetList_LargeDeletionGetsOnlyNames(t *testing.T) {
	r := podRig(t)
	for i := range 9 {
		r.putPod("here", fmt.Sprint("pod-", i), "", map[string]string{"padding": strings.Repeat("x", 1<<20)})
	}
	pods := r.newResource()
	for _, c := range []struct {
		verb, field string
		wantLabels  int
	}{{"deletecollection", "", 0}, {"deletecollection", "metadata.name!=pod-8,metadata.name!=pod-7", 1}, {"list", "", 1}} {
		var list core.PodList
		ctx := request.WithRequestInfo(t.Context(), &request.RequestInfo{Verb: c.verb})
		if err := pods.GetList(ctx, root, podListOptions("", c.field, 0), &list); err != nil {
			t.Fatal(err)
		}
		if got := list.Items[0]; got.Namespace != "here" || got.Name != "pod-0" || len(got.Labels) != c.wantLabels {
			t.Errorf("%+v: got %s/%s with %d labels", c, got.Namespace, got.Name, len(got.Labels))
		}
	}
}
