package netrules

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// The kernel resizes a set's hash table in the background after a large write, so this Read races with the resize.
func TestRead_FindsAllElementsAfterLargeWrite(t *testing.T) {
	prerequisite.Root(t) // The transaction may exceed the socket buffer limit of a user namespace.
	elements, _ := benchBatches()
	elements = elements[:24_700] // just above 75% of 32,768 buckets, where the hash table grows
	table, err := OpenIncrementalTable(IPv4, benchTable, Schema{Sets: []SetType{benchMap}})
	noError(t, err)
	defer table.Close()
	write := openNetrulesClient(t)
	for round := range 20 {
		noError(t, table.Commit())
		noError(t, write(benchBatch{elements: elements}))
		noError(t, table.Read())
		missing := 0
		for _, e := range elements {
			if got, _ := table.Value(benchMap.Name, e.key); got != string(e.value) {
				missing++
			}
		}
		if missing > 0 {
			t.Errorf("round %d: Read missed %d of %d elements, want none", round, missing, len(elements))
		}
		noError(t, table.Delete())
	}
}
