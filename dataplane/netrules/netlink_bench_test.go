package netrules

import (
	"fmt"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	benchTable              = "nat" // the kernel accepts the xt DNAT target only in a table of this name
	benchServices           = 10_000
	benchEndpoints          = 5   // per Service
	benchElementsPerMessage = 150 // elements per message, as in the product
)

var benchMap = SetType{
	Name:  "endpoints",
	Key:   Key{DestinationField(IPv4), ProtocolField(), PortField(), RandomField(0, 1)},
	Value: Key{DestinationField(IPv4), PortField()},
}

type benchElement struct{ key, value Tuple }

// benchChain is a chain with one iptables DNAT rule per endpoint.
type benchChain struct {
	name      string
	endpoints []netip.AddrPort
}

// benchBatch is the content of one transaction.
type benchBatch struct {
	replacesExisting bool // delete the elements and flush the chains first, because they exist
	elements         []benchElement
	chains           []benchChain
}

// benchBatches returns the endpoints of all Services as map elements and as rules.
func benchBatches() (elements []benchElement, chains []benchChain) {
	for i := range benchServices {
		clusterIP := netip.AddrFrom4([4]byte{10, 96, byte(i >> 8), byte(i)})
		chain := benchChain{name: fmt.Sprintf("KUBE-SVC-%016X", i)}
		for slot := range benchEndpoints {
			pod := netip.AddrFrom4([4]byte{10, byte(240 + slot), byte(i >> 8), byte(i)})
			chain.endpoints = append(chain.endpoints, netip.AddrPortFrom(pod, 8080))
			elements = append(elements, benchElement{
				key:   Tuple{}.Addr(clusterIP).Protocol(unix.IPPROTO_TCP).Port(80).Number(uint32(slot)),
				value: Tuple{}.Addr(pod).Port(8080),
			})
		}
		chains = append(chains, chain)
	}
	return elements, chains
}

// BenchmarkNetlink writes the same batches with this package and with the netlink libraries. TestMain provides the
// network namespace. docs/decisions/0033-own-netlink-encoder.md has the method and the results.
func BenchmarkNetlink(b *testing.B) {
	elements, chains := benchBatches()
	for _, workload := range []struct {
		name           string
		initial, batch benchBatch
	}{
		{"map/change", benchBatch{elements: elements}, benchBatch{replacesExisting: true, elements: elements[:1]}},
		{"map/full", benchBatch{}, benchBatch{elements: elements}},
		{"rules/change", benchBatch{chains: chains}, benchBatch{replacesExisting: true, chains: chains[:1]}},
		{"rules/full", benchBatch{}, benchBatch{chains: chains}},
	} {
		for _, client := range benchClients {
			b.Run(workload.name+"/"+client.name, func(b *testing.B) {
				measureWrites(b, client.open(b), workload.initial, workload.batch)
			})
		}
	}
}

// measureWrites reports the cost of writing batch to a table that contains initial.
func measureWrites(b *testing.B, write benchWriter, initial, batch benchBatch) {
	table, err := OpenIncrementalTable(IPv4, benchTable, Schema{Sets: []SetType{benchMap}})
	noError(b, err)
	defer table.Close()
	populate := openNetrulesClient(b)
	reset := func() {
		noError(b, table.Delete())
		noError(b, table.Commit())
		noError(b, populate(initial))
		runtime.GC()
	}
	reset()
	b.ReportAllocs()
	start := cpuTime(b)
	for b.Loop() {
		if !batch.replacesExisting {
			b.StopTimer()
			paused := cpuTime(b)
			reset()
			start += cpuTime(b) - paused
			b.StartTimer()
		}
		if err := write(batch); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(cpuTime(b)-start)/float64(b.N), "cpu-ns/op")

	noError(b, table.Read())
	for _, e := range batch.elements {
		if got, _ := table.Value(benchMap.Name, e.key); got != string(e.value) {
			b.Fatalf("element %x: got %x, want %x", e.key, got, e.value)
		}
	}
	rules, err := table.readRules("")
	noError(b, err)
	for _, c := range batch.chains {
		if got := len(rules[c.name]) / len(fingerprint{}); got != len(c.endpoints) {
			b.Fatalf("chain %s: got %d rules, want %d", c.name, got, len(c.endpoints))
		}
	}
	noError(b, table.Delete())
}

// cpuTime returns the user and system time of the process, which includes garbage collection and the kernel's
// processing of a batch. It depends much less on other load than elapsed time does.
func cpuTime(b *testing.B) time.Duration {
	var now unix.Timespec
	noError(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now))
	return time.Duration(now.Nano())
}

func noError(b testing.TB, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}
