package health

import (
	"slices"

	"golang.org/x/sync/errgroup"
)

const maxParallelProbes = 64

// Map calls probe for the items in parallel, and returns the outcomes in the order of the items.
func Map[In, Out any](items []In, probe func(In) Out) []Out {
	outcomes := make([]Out, len(items))
	var group errgroup.Group
	group.SetLimit(maxParallelProbes)
	for i, item := range items {
		group.Go(func() error {
			outcomes[i] = probe(item)
			return nil
		})
	}
	_ = group.Wait() // No call returns an error.
	return outcomes
}

// Run runs checks in parallel, and joins their results.
func Run(checks ...func() []Result) []Result {
	return slices.Concat(Map(checks, func(check func() []Result) []Result { return check() })...)
}
