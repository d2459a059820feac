/* Simulates a slow disk for one process and its threads:
 *
 *   slowsync FILE COMMAND [ARGUMENT]...
 *
 * Delays each fsync and fdatasync of the command by the number of milliseconds in FILE. The file
 * also applies to calls that are already waiting, so a large number simulates a hung disk, and
 * replacing it with a small one lets the disk recover.
 *
 * The calls are intercepted with seccomp_unotify(2) instead of LD_PRELOAD, so that this also works
 * for programs that bypass libc, such as Go programs. The command inherits the process ID and the
 * parent of this program. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* The maximum number of pending syncs. Any further ones wait in the kernel. */
#define WAITING_MAX 64

struct waiting {
	__u64 id;
	long long since;
};

static long long now_ms(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static long long delay_ms(const char *path)
{
	long long delay = 0;
	FILE *file = fopen(path, "r");
	if (file) {
		if (fscanf(file, "%lld", &delay) != 1)
			delay = 0;
		fclose(file);
	}
	return delay;
}

/* Resumes each sync once its delay has elapsed, until the command exits. */
static void hold(int listener, const char *path)
{
	struct waiting waiting[WAITING_MAX];
	int count = 0;
	for (;;) {
		struct pollfd ready = { .fd = listener, .events = count < WAITING_MAX ? POLLIN : 0 };
		poll(&ready, 1, count ? 1 : -1);
		if (ready.revents & POLLHUP)
			return;
		if (ready.revents & POLLIN) {
			struct seccomp_notif call = { 0 };
			if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0)
				waiting[count++] = (struct waiting){ call.id, now_ms() };
		}
		long long now = now_ms(), delay = delay_ms(path);
		for (int at = 0; at < count;) {
			if (now - waiting[at].since < delay) {
				at++;
				continue;
			}
			/* This fails if the process has been killed in the meantime. */
			struct seccomp_notif_resp go_on = {
				.id = waiting[at].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE
			};
			ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &go_on);
			waiting[at] = waiting[--count];
		}
	}
}

static int fail(const char *what)
{
	perror(what);
	return 1;
}

int main(int argc, char **argv)
{
	struct sock_filter steps[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, __NR_fsync, 1, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, __NR_fdatasync, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog filter = { sizeof steps / sizeof *steps, steps };
	int number[2], listener;

	if (argc < 3) {
		fprintf(stderr, "usage: slowsync FILE COMMAND [ARGUMENT]...\n");
		return 2;
	}
	if (pipe(number))
		return fail("pipe");
	/* The child shares our file descriptor table until this process execs the command. */
	switch (syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0)) {
	case -1:
		return fail("clone");
	case 0:
		if (read(number[0], &listener, sizeof listener) == sizeof listener)
			hold(listener, argv[1]);
		_exit(0);
	}
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
		return fail("prctl");
	/* Non-fatal signals must not interrupt a wait, or each one would restart the delay. */
	listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
			   SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, &filter);
	if (listener < 0)
		return fail("seccomp");
	if (write(number[1], &listener, sizeof listener) != sizeof listener)
		return fail("write");
	fcntl(number[0], F_SETFD, FD_CLOEXEC);
	fcntl(number[1], F_SETFD, FD_CLOEXEC);
	execvp(argv[2], argv + 2);
	return fail(argv[2]);
}
