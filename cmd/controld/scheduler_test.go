package main

import (
	"strings"
	"testing"
)

// The test also fails if upstream no longer knows one of the scheduler's gates, because reading its default panics.
func TestSchedulerGates_FlagOverridesDefault(t *testing.T) {
	if _, err := schedulerGates(nil); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		gates, err := schedulerGates(map[string]bool{"DRAListTypeAttributes": want})
		if err != nil || gates.ListTypeAttributes != want {
			t.Errorf("got %+v and the error %v, want ListTypeAttributes=%t", gates, err, want)
		}
	}
}

func TestSchedulerCommand_RefusesGateThatItLacks(t *testing.T) {
	c := schedulerCommand()
	c.SilenceErrors, c.SilenceUsage = true, true
	c.SetArgs([]string{"--scheduler-config", "unread.yaml", "--feature-gates", "DRAListTypeAttributes=true,GenericWorkload=true"})
	const want = `no gate "GenericWorkload"; use one of DRAListTypeAttributes`
	if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}
