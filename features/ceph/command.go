package ceph

import (
	"bufio"
	_ "embed"
	"os"
	"os/exec"
	"regexp"
)

// commandScript sends one command through Ceph's Python modules, with a third of the CPU time of the program ceph.
// Attaching a volume takes about ten commands.
//
//go:embed command.py
var commandScript string

// CephVolumeScript is a Python program that runs ceph-volume without a key in the process list. Its first argument is a JSON
// list of options for the LVM commands.
//
//go:embed ceph_volume.py
var CephVolumeScript string

var pythonInterpreter = regexp.MustCompile(`^#! ?(/\S+/python3[.\d]*)\s`)

// commandLine returns the words that start one of Ceph's programs. commandScript replaces the program ceph if that names
// the interpreter which has Ceph's modules.
func commandLine(program string) []string {
	if path, err := exec.LookPath(program); err == nil && program == "ceph" {
		if match := pythonInterpreter.FindStringSubmatch(firstLine(path)); match != nil {
			return []string{match[1], "-I", "-c", commandScript}
		}
	}
	return []string{program}
}

// firstLine returns "" for a file that it cannot read.
func firstLine(path string) string {
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()
	line, _ := bufio.NewReader(file).ReadSlice('\n')
	return string(line)
}
