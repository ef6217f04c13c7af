package main

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const loopbackOnly = "only clients on loopback may read this: use kubectl exec or kubectl port-forward"

func fromLoopback(r *http.Request) bool {
	client, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && client.Addr().IsLoopback()
}

func serveEnvironment(w http.ResponseWriter, r *http.Request) {
	if !fromLoopback(r) {
		http.Error(w, loopbackOnly, http.StatusForbidden)
		return
	}
	env := os.Environ()
	slices.Sort(env)
	fmt.Fprintln(w, strings.Join(env, "\n"))
}

// filesHandler serves a file, or the names in a directory. Clients that are not on loopback are confined to publicDir.
func filesHandler(publicDir string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		path := r.FormValue("path")
		var file *os.File
		relative, err := filepath.Rel(publicDir, path)
		switch {
		case fromLoopback(r):
			file, err = os.Open(path)
		case err == nil && filepath.IsLocal(relative):
			file, err = os.OpenInRoot(publicDir, relative)
		default:
			http.Error(w, loopbackOnly, http.StatusForbidden)
			return
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusNotFound)
			return
		}
		defer file.Close()
		names, err := file.Readdirnames(0)
		if err != nil { // It is not a directory.
			_, _ = io.Copy(w, file)
			return
		}
		slices.Sort(names)
		for _, name := range names {
			fmt.Fprintln(w, name)
		}
	}
}
