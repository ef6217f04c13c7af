package requestlimits

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/cel-go/cel"
	"k8s.io/apiserver/pkg/cel/environment"
)

func TestCEL_RefusesHugeQuantities(t *testing.T) {
	env := environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion()).StoredExpressionsEnv()
	for expression, want := range map[string]string{
		`quantity("1Gi").isGreaterThan(quantity("1e9"))`: "true",
		`isQuantity("500m") && !isQuantity("many")`:      "true",
		`quantity("many").isInteger()`:                   "must match",
		`isQuantity("1e-20000")`:                         "false",
		`quantity("1e-" + "20000").isInteger()`:          "exponent",
	} {
		tree, issues := env.Compile(expression)
		if err := issues.Err(); err != nil {
			t.Fatal(err)
		}
		program, err := env.Program(tree)
		if err != nil {
			t.Fatal(err)
		}
		result, _, err := program.Eval(cel.NoVars())
		if got := fmt.Sprint(result, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", expression, got, want)
		}
	}
}
