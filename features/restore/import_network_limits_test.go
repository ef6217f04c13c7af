package restore

import (
	"strconv"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestConvertPools_RefusesAConfigMapPastALimit(t *testing.T) {
	config := strconv.Quote("address-pools: []\n" + testyaml.Aliases())
	o := parseObject(t, "{apiVersion: v1, kind: ConfigMap, metadata: {name: config}, data: {config: "+config+"}}")
	p := &importPlanner{old: oldCluster{}, plan: newImportPlan()}
	p.old.in("metallb-system").objects[refOf(o)] = o
	p.old.in("metallb-system").dropGenerated()
	testalloc.WantRefusal(t, testyaml.Expands, 32, p.convertPools)
}
