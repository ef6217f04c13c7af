package benchnode

import (
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/test/figure"
)

// less is the figure of a quantity of which less is better, from what was measured on each node, noded's first.
func less[T any](name, unit string, all []T, of func(T) float64) figure.Figure {
	if len(all) == 1 {
		return figure.Alone(name, unit, of(all[0]))
	}
	return figure.Less(name, unit, of(all[0]), of(all[1]))
}

// quantiles are p50 and p99 of a time, from what was measured on each node's pods.
func quantiles[S ~[]T, T any](name string, all []S, of func(T) time.Duration) (figures []figure.Figure) {
	for _, q := range []float64{0.5, 0.99} {
		figures = append(figures, less(fmt.Sprintf("%s, p%.0f", name, 100*q), "ms", all, func(pods S) float64 {
			var took []time.Duration
			for _, p := range pods {
				took = append(took, of(p))
			}
			return figure.Milliseconds(figure.Quantile(took, q))
		}))
	}
	return figures
}
