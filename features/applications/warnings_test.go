package applications

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

func TestStatus_ReportsAPIWarningsOfTheLastChange(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		var many []string
		for i := range 2 * maxWarnings {
			many = append(many, configMap(fmt.Sprint("c", i), "apiWarning: first"))
		}
		c.install("shop.yaml", many...)
		if got := c.status("shop").Warnings; len(got) != maxWarnings+1 {
			c.Errorf("got %q, want %d warnings and a note", got, maxWarnings)
		}

		applied, failed := false, false
		c.setBeforeWriteHook(func(key string) error {
			if applied = applied || key == "ConfigMap/c0"; applied && key == "record" && !failed {
				failed = true
				return errors.New("the first attempt to save the warning fails")
			}
			return nil
		})
		c.install("shop.yaml", configMap("c0", "apiWarning: second"))
		c.wantState("shop", Applied, "")
		if got, want := c.status("shop").Warnings, []string{"ConfigMap c0: second"}; !slices.Equal(got, want) {
			c.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestStatus_WarnsAboutIgnoredText(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		for _, step := range []struct {
			data string
			want int
		}{{"a: first, a: second", 1}, {"a:\u00a0first", 1}, {"a: first", 0}} {
			c.install("shop.yaml", configMap("c", step.data))
			if got := c.status("shop").Warnings; len(got) != step.want {
				c.Errorf("%q: got %q, want %d warnings", step.data, got, step.want)
			}
		}
	})
}
