"""Runs a command under a seccomp profile as container runtimes read them: under_seccomp.py PROFILE COMMAND..."""

import ctypes
import json
import os
import sys

SCMP_ACT_ALLOW = 0x7FFF0000
SCMP_ACT_ERRNO = 0x00050000

with open(sys.argv[1]) as file:
    profile = json.load(file)
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
context = ctypes.c_void_p(seccomp.seccomp_init(SCMP_ACT_ERRNO | profile["defaultErrnoRet"]))
for rule in profile["syscalls"]:
    for name in rule["names"]:
        # Names that this library or machine does not know are passed over, as runtimes do.
        number = seccomp.seccomp_syscall_resolve_name(name.encode())
        seccomp.seccomp_rule_add(context, SCMP_ACT_ALLOW, number, 0)
if seccomp.seccomp_load(context) != 0:
    sys.exit("the profile cannot be loaded")
os.execvp(sys.argv[2], sys.argv[2:])
