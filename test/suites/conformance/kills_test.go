package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestKillsInTurnAndOnlyWhenWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var killed []int
		began, broken := time.Now(), false
		k := kills{period: 2 * time.Minute, hosts: 3, screen: io.Discard,
			kill: func(host int) error { killed = append(killed, host); return nil },
			whole: func() error {
				if at := time.Since(began); at == 4*time.Minute {
					broken = true
					return errors.New("a peer is away")
				}
				return nil
			}}
		ctx, cancel := context.WithTimeout(t.Context(), 11*time.Minute)
		defer cancel()
		if n := k.run(ctx); n != 4 || !slices.Equal(killed, []int{1, 2, 3, 1}) || !broken {
			t.Errorf("%d killed: hosts %v", n, killed)
		}
	})
}
