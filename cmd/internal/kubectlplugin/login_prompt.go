package kubectlplugin

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
)

const maxPasswordBytes = 1024

// readCredentials asks for the password, and for the name if that is empty.
func readCredentials(c *cobra.Command, site loginSite, name string, fromStdin bool) (request loginapi.Request, err error) {
	terminal, _ := c.InOrStdin().(*os.File)
	request.Name = strings.TrimPrefix(name, loginapi.Prefix)
	switch {
	case cli.IsTerminal(terminal):
		if request.Name == "" {
			fmt.Fprint(c.ErrOrStderr(), "Name: ")
			if request.Name, err = readLine(terminal); err != nil {
				return request, err
			}
		}
		request.Password, err = askPassword(c, terminal, fmt.Sprintf("Password of %s at %s: ", request.Name, site.address))
	case !fromStdin:
		return request, errors.New("there is no terminal to ask for the password: use --password-stdin")
	default:
		request.Password, err = readLine(c.InOrStdin())
	}
	switch {
	case err != nil:
		return request, fmt.Errorf("read the password: %w", err)
	case strings.TrimSpace(request.Name) == "":
		return request, errors.New("the name is missing: run `kubectl tripod login NAME`")
	case request.Password == "":
		return request, errors.New("the password is empty")
	case len(request.Password) > maxPasswordBytes || !utf8.ValidString(request.Password):
		return request, fmt.Errorf("the password must be UTF-8 text of at most %d bytes", maxPasswordBytes)
	}
	return request, nil
}

// readLine keeps spaces, which can be part of a password.
func readLine(r io.Reader) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(r, 2*maxPasswordBytes)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	return strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r"), nil
}

// askPassword reads without echo, and switches the echo on again after an interrupt too.
func askPassword(c *cobra.Command, terminal *os.File, prompt string) (string, error) {
	fd := int(terminal.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	fmt.Fprint(c.ErrOrStderr(), prompt)
	defer fmt.Fprintln(c.ErrOrStderr())
	var password []byte
	done := make(chan error, 1)
	go func() {
		var err error
		password, err = term.ReadPassword(fd)
		done <- err
	}()
	select {
	case err := <-done:
		return string(password), err
	case <-ctx.Done():
		return "", errors.Join(errors.New("interrupted"), term.Restore(fd, state))
	}
}
