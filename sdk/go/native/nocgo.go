//go:build !cgo

package native

// Names the cause in the compiler's error.
var _ = package_native_needs_cgo__set_CGO_ENABLED_to_1_and_install_a_C_compiler
