//go:build system

package wide

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	crdsPath     = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	crdsPerGroup = 10
)

// operatorTypes returns the CRDs of several operators. Most are small, and a few embed a container or most of a pod.
func operatorTypes(seed uint64, count int) (all []*customType) {
	g := newGenerator(seed, "operators")
	for i := range count {
		c := &customType{
			group: fmt.Sprintf("operator%d.bench.example", i/crdsPerGroup), kind: fmt.Sprintf("%s%dItem", capitalize(g.word()), i),
			spec: generator.certificateSpec, sections: g.between(0, 8),
		}
		switch {
		case i%20 == 0:
			c.spec, c.sections = databaseType.spec, databaseType.sections
		case i%5 == 0:
			c.spec = generator.agentSpec
		}
		all = append(all, c)
	}
	return all
}

// installCRDs returns when the CRDs are in discovery.
func (s *side) installCRDs(t *testing.T, types []*customType) {
	load.Drive(t, defaultClients, load.Limits{Ops: len(types)}, func() time.Duration { return 0 }, func(_ int, n int64) error {
		body, err := json.Marshal(types[n-1].definition(s.seed))
		if err != nil {
			return err
		}
		return s.do(t.Context(), request{method: http.MethodPost, path: crdsPath, contentType: inJSON, body: body})
	})
	poll.UntilNoError(t, 5*time.Minute, "the CRDs in discovery", func() error { return s.do(t.Context(), discoveryOf(types)) }, poll.Every(250*time.Millisecond))
}

func discoveryOf(types []*customType) request {
	r := request{path: "/apis", accept: aggregatedDiscovery}
	for _, c := range types {
		r.want = append(r.want, `"`+c.resource().Resource+`"`)
	}
	return r
}

// useCRDs creates an object of one CRD in each group, whose owner does not exist, and waits until the garbage collector has
// deleted it. Upstream's collector finds new resources every 30 s, and its watches belong to the cost of a CRD.
func (s *side) useCRDs(t *testing.T, types []*customType) {
	used := func(group int) *kind { return customKind("", types[group*crdsPerGroup], 0) }
	groups := (len(types) + crdsPerGroup - 1) / crdsPerGroup
	plane.Each(t, groups, func(ctx context.Context, group int) error {
		orphan := s.generate(used(group), "orphan", "orphans")
		metadata, err := meta.Accessor(orphan)
		if err != nil {
			return err
		}
		metadata.SetOwnerReferences([]metav1.OwnerReference{{APIVersion: "v1", Kind: "ConfigMap", Name: "missing", UID: "00000000-0000-0000-0000-000000000001"}})
		return s.create(ctx, used(group), workNamespace, orphan)
	})
	for group := range groups {
		// Frequent requests would add to the CPU time of the side that waits longer.
		must(t, s.awaitDeletion(t.Context(), used(group).collection(workNamespace)+"/orphan", poll.Every(250*time.Millisecond)))
	}
}

// measureCRDs needs new control planes.
func measureCRDs(t *testing.T, sides []*side, r *results) {
	const subject, count = "100 CRDs", 100
	types := operatorTypes(sides[0].seed, sized(count))
	r.measureMemory(t, sides, "Empty control plane: memory")
	r.measureOnce(t, sides, subject+": install", 8*time.Second, func(s *side) {
		s.installCRDs(t, types)
		s.useCRDs(t, types)
		s.settle(t)
	})
	r.measureMemory(t, sides, subject+": memory")
	r.measureOnce(t, sides, subject+": first OpenAPI v3 of each group", profileTime, func(s *side) {
		for i := 0; i < len(types); i += crdsPerGroup {
			must(t, s.do(t.Context(), openAPIV3Of(types[i])))
		}
	})
	r.measureOnce(t, sides, subject+": first OpenAPI v2", profileTime, func(s *side) {
		all := request{path: "/openapi/v2", accept: openAPIV2Protobuf}
		for _, c := range types {
			all.want = append(all.want, ".v1."+c.kind)
		}
		must(t, s.do(t.Context(), all))
	})
	r.measureMemory(t, sides, subject+": memory after OpenAPI requests")
	r.measure(t, sides, document(subject, "discovery", discoveryOf(types)))
}
