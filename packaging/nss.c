/* Linked into static binaries only.
 *
 * A static glibc still loads the plugins that /etc/nsswitch.conf names, and crashes in those that
 * use thread-local storage, such as systemd's `myhostname`, `resolve` and `systemd`. This restricts
 * lookups to the services that are built into glibc 2.34 and later. */

#include <nss.h>

#if !__GLIBC_PREREQ(2, 34)
#error "a static binary needs glibc 2.34 or later"
#endif

__attribute__((constructor)) static void use_built_in_services(void) {
  __nss_configure_lookup("hosts", "files dns");
  __nss_configure_lookup("passwd", "files");
  __nss_configure_lookup("group", "files");
  __nss_configure_lookup("services", "files");
}
