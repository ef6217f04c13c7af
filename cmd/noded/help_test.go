package main

import (
	"testing"

	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
)

func TestHelp_EveryCommand(t *testing.T) { helptest.CheckCommands(t, command) }

func TestVersionFlag_MatchesVersionCommand(t *testing.T) { helptest.CheckVersion(t, command) }

func TestManPage_HasEveryCommandAndFlag(t *testing.T) { helptest.CheckManPage(t, command) }
