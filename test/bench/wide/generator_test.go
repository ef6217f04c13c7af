//go:build system

package wide

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// setLabel names the set of objects that one case has created.
	setLabel = "bench.example/set"
	// shardLabel has one of three values.
	shardLabel = "bench.example/shard"
	// marker occurs once in the metadata of each object, so its count in a response is the number of objects, in any format.
	marker = "one-generated-object"
)

// A stamp is a text with a revision number, in a field that writes change. All revisions have the same length, so a client
// can change a JSON or protobuf object without decoding it.
type stamp string

const (
	specStamp   stamp = "spec-revision-"
	labelStamp  stamp = "label-revision-"
	statusStamp stamp = "status-revision-"
)

func (s stamp) text(revision int64) string { return fmt.Sprintf("%s%08d", s, revision) }

// set returns a copy of an encoded object, with another revision in the first stamp.
func (s stamp) set(encoded []byte, revision int64) ([]byte, error) {
	at := bytes.Index(encoded, []byte(s))
	if at < 0 {
		return nil, fmt.Errorf("got %.2000q, want an object with %q", encoded, s)
	}
	changed := bytes.Clone(encoded)
	copy(changed[at:], s.text(revision))
	return changed, nil
}

// generator draws the parts of one object or schema. The same seed and name give the same result on both sides.
type generator struct{ *rand.Rand }

func newGenerator(seed uint64, name string) generator {
	hash := fnv.New64a()
	hash.Write([]byte(name))
	return generator{rand.New(rand.NewPCG(seed, hash.Sum64()))}
}

var words = strings.Fields(`access archive audit backup balance bucket cache channel client cluster compact connection
	delivery endpoint export failover gateway health history index ingest journal latency leader limit listener member
	metrics mirror network partition policy pool primary proxy query queue quota recovery region replica request restore
	retention route schedule scrape segment session shard snapshot source standby storage stream target tenant trace volume`)

// between returns a number from low to high, inclusive.
func (g generator) between(low, high int) int { return low + g.IntN(high-low+1) }

func (g generator) word() string { return words[g.IntN(len(words))] }

// distinctWords returns n different words.
func (g generator) distinctWords(n int) (chosen []string) {
	for _, i := range g.Perm(len(words))[:n] {
		chosen = append(chosen, words[i])
	}
	return chosen
}

func (g generator) dnsLabel() string { return g.word() + "-" + g.word() }

func (g generator) sentence(low, high int) string {
	return capitalize(strings.Join(g.distinctWords(g.between(low, high)), " ")) + "."
}

func (g generator) digest() string {
	return fmt.Sprintf("%016x%016x%016x%016x", g.Uint64(), g.Uint64(), g.Uint64(), g.Uint64())
}

func capitalize(word string) string { return strings.ToUpper(word[:1]) + word[1:] }

// metadata has the labels and annotations that a chart or an operator usually adds.
func (g generator) metadata(name, set string) metav1.ObjectMeta {
	meta := metav1.ObjectMeta{
		Name: name,
		Labels: map[string]string{
			setLabel: set, shardLabel: fmt.Sprint(g.IntN(3)), "revision": labelStamp.text(0),
			"app.kubernetes.io/name": g.word(), "app.kubernetes.io/instance": g.dnsLabel(),
			"app.kubernetes.io/version": fmt.Sprintf("%d.%d.%d", g.IntN(4), g.IntN(20), g.IntN(10)),
		},
		Annotations: map[string]string{"bench.example/marker": marker},
	}
	for _, word := range g.distinctWords(g.between(1, 3)) {
		meta.Annotations["platform.example/"+word] = g.dnsLabel()
	}
	return meta
}
