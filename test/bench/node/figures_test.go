//go:build cluster

package node

import (
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
)

// lowerIsBetter builds a figure from one measurement per node, noded's first.
func lowerIsBetter[T any](name, unit string, all []T, of func(T) float64) figure.Figure {
	if len(all) == 1 {
		return figure.Alone(name, unit, of(all[0]))
	}
	return figure.Less(name, unit, of(all[0]), of(all[1]))
}

// quantiles builds the p50 and p99 figures of a duration measured for each node's pods.
func quantiles[S ~[]T, T any](name string, all []S, of func(T) time.Duration) (figures []figure.Figure) {
	for _, q := range []float64{0.5, 0.99} {
		figures = append(figures, lowerIsBetter(fmt.Sprintf("%s, p%.0f", name, 100*q), "ms", all, func(pods S) float64 {
			var took []time.Duration
			for _, p := range pods {
				took = append(took, of(p))
			}
			return figure.Milliseconds(figure.Quantile(took, q))
		}))
	}
	return figures
}
