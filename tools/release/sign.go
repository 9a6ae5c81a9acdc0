package main

import (
	"context"
	"fmt"
	"os/exec"
)

const (
	// keyless stands for a key. The signature then certifies the workflow that runs, and enters Sigstore's public log.
	keyless = "keyless"
	// signatureFile has the signature of the checksums. It differs from run to run, so it has no checksum itself.
	signatureFile = sums + ".sigstore.json"
)

// checkSigner returns an error if the release is to be signed, and cosign is missing.
func (r release) checkSigner() error {
	if _, err := exec.LookPath(r.cosign); r.key != "" && err != nil {
		return fmt.Errorf("signing needs cosign 3: install it, or micromamba, which fetches it: %w", err)
	}
	return nil
}

// signChecksums signs the file of checksums, and so all other files.
func (r release) signChecksums(ctx context.Context) error {
	return r.sign(ctx, "sign-blob", "--bundle", r.file(signatureFile), r.file(sums))
}

// signPushed puts the signature of an image or a chart beside it in the registry. It does nothing without a key.
func (r release) signPushed(ctx context.Context, name, digest string) error {
	if r.key == "" {
		return nil
	}
	return r.sign(ctx, "sign", r.repository(name)+"@"+digest)
}

// sign runs a command of cosign. A release with a key of its own is private, so no public service learns of it.
func (r release) sign(ctx context.Context, command string, args ...string) error {
	flags := []string{command, "--yes"}
	if r.key != keyless {
		flags = append(flags, "--key", r.key, "--use-signing-config=false", "--tlog-upload=false")
	}
	_, err := output(exec.CommandContext(ctx, r.cosign, append(flags, args...)...))
	return err
}
