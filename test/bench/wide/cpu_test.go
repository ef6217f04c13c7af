//go:build system

package wide

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/testseed"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
)

// A cpuRow has the turns of one step, for each side.
type cpuRow struct {
	name  string
	turns [][]load.Result
}

// cpuFigures returns the CPU time of one operation for each row.
func cpuFigures(rows []cpuRow) []figure.Figure {
	var figures []figure.Figure
	for i, values := range amortize(rows) {
		figures = append(figures, newFigure(rows[i].name, "ms", values))
	}
	return figures
}

// amortize returns the milliseconds of one operation, by row and side.
//
// A garbage collection takes as long as a turn, and falls into any row, although all rows made the garbage. A sum of the
// turns would charge it to that row, and a median would omit it. So each median is scaled by one factor for each side, with
// which the rows add up to the side's whole CPU time.
func amortize(rows []cpuRow) [][]float64 {
	values := make([][]float64, len(rows))
	measured, ofMedians := map[int]float64{}, map[int]float64{}
	for i, row := range rows {
		for side, turns := range row.turns {
			median := load.Median(turns, load.Result.CPUPerOp) / 1000
			values[i] = append(values[i], median)
			for _, turn := range turns {
				measured[side] += figure.Milliseconds(turn.CPU)
				ofMedians[side] += median * float64(turn.Ops)
			}
		}
	}
	for _, row := range values {
		for side := range row {
			if ofMedians[side] > 0 {
				row[side] *= measured[side] / ofMedians[side]
			}
		}
	}
	return values
}

func TestAmortize_KeepsTheTotalAndSpreadsACollection(t *testing.T) {
	random := rand.New(rand.NewPCG(testseed.Get(t), 0))
	const rounds, operations, collection = 3, 100, 300 * time.Millisecond
	for range 100 {
		rows, costs := make([]cpuRow, 1+random.IntN(20)), []float64{}
		total := collection
		for i := range rows {
			turn := load.Result{Ops: operations, CPU: time.Duration(1+random.IntN(200)) * time.Millisecond}
			rows[i].turns = [][]load.Result{{turn, turn, turn}}
			costs = append(costs, figure.Milliseconds(turn.CPU)/operations)
			total += rounds * turn.CPU
		}
		rows[random.IntN(len(rows))].turns[0][random.IntN(rounds)].CPU += collection
		share := float64(total) / float64(total-collection)
		for i, got := range amortize(rows) {
			if want := costs[i] * share; math.Abs(got[0]-want) > 1e-9 {
				t.Fatalf("row %d costs %v ms, want %v ms", i, got[0], want)
			}
		}
	}
}
