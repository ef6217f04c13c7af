package restore

import (
	"context"
	"fmt"
	"io"
	"slices"
)

// NamespaceSummary describes a namespace that differs from the snapshot.
type NamespaceSummary struct {
	Namespace string `json:"namespace"`
	Change    Change `json:"change"`
	// Objects is the number of objects that differ. It is 0 for an added namespace.
	Objects int `json:"objects"`
}

// Summarize compares all namespaces with a snapshot. It holds only one of them in memory at a time.
func (c *Cluster) Summarize(ctx context.Context, source Source) ([]NamespaceSummary, error) {
	names, err := source.Namespaces(ctx)
	if err != nil {
		return nil, err
	}
	summaries := []NamespaceSummary{}
	for _, name := range names {
		saved, err := ReadSnapshot(ctx, source, name)
		if err != nil {
			return nil, err
		}
		live, err := c.Read(ctx, saved)
		if err != nil {
			return nil, err
		}
		summary := NamespaceSummary{name, Changed, len(Compare(saved, live))}
		if live.objects[Ref{kindNamespace, name}] == nil {
			summary.Change = Deleted
		}
		if summary.Objects > 0 {
			summaries = append(summaries, summary)
		}
	}
	err = forEachObject(ctx, c.core("namespaces", ""), func(o *object) error {
		if !slices.Contains(names, o.GetName()) {
			summaries = append(summaries, NamespaceSummary{Namespace: o.GetName(), Change: Added})
		}
		return nil
	})
	return summaries, err
}

// PrintSummaries writes the result of Summarize as text.
func PrintSummaries(w io.Writer, summaries []NamespaceSummary) {
	for _, s := range summaries {
		fmt.Fprintf(w, "%-8s namespace/%s\n", s.Change, printable(s.Namespace))
	}
	fmt.Fprintf(w, "Namespaces that differ from the snapshot: %d. Add --namespace to see the objects of one.\n", len(summaries))
}
