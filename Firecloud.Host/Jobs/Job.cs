using System.Collections.Concurrent;
using System.ComponentModel;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Jobs;

/// <summary>Describes how a job ended. A job is a supervised command together with all of its descendant processes.</summary>
/// <param name="ExitCode">The exit code of the command, or 128 + n if signal n terminated the command.</param>
/// <param name="WasRevoked">True if the lock was lost before all processes of the job had ended.</param>
/// <param name="HadLeftoverProcesses">
/// True if the command exited while other processes of the job were still running. Those processes were terminated.
/// </param>
/// <param name="ExceededGrace">True if processes were killed because the grace period had ended.</param>
/// <param name="InterceptedCtrlC">
/// True if Ctrl-C ended the command while the command was the terminal's foreground process group. In that case, the calling
/// script did not receive SIGINT.
/// </param>
internal sealed record JobResult(
    int ExitCode,
    bool WasRevoked,
    bool HadLeftoverProcesses,
    bool ExceededGrace,
    bool InterceptedCtrlC
);

/// <summary>
/// Runs a command and supervises it until the command and all of its descendants have ended. A process can run only one job.
/// </summary>
/// <remarks>
/// The command leads a new process group. This process becomes a subreaper, so descendants that leave the group (timeout, setsid,
/// shells with job control) remain its descendants and are found in /proc.
/// </remarks>
/// <param name="gracePeriod">The time between the first termination signal and SIGKILL.</param>
/// <param name="mayRun">
/// A callback that returns false when the job must be killed immediately, for example because the lock was lost.
/// </param>
/// <param name="warn">A callback that reports a warning while the job is running.</param>
internal sealed class Job(TimeSpan gracePeriod, Func<bool> mayRun, Action<string> warn)
{
    private const int PollMs = 20;

    // The time that child processes may keep running after the command exits, in milliseconds. This lets a filter such as tee
    // finish its output.
    private const int DrainMs = 500;
    private const int KillWarningDelayMs = 5000;
    private const int SetChildSubreaper = 36; // PR_SET_CHILD_SUBREAPER
    private const int NoHangAndReportStops = 1 | 2; // WNOHANG | WUNTRACED
    private const long Never = long.MaxValue;

    private static readonly int[] StopSignals = [Libc.SigTstp, Libc.SigTtin, Libc.SigTtou];

    private readonly ConcurrentQueue<int> _signals = [];
    private readonly SemaphoreSlim _wake = new(0);
    private HashSet<int> _unrelatedProcessIds = [];
    private int _leaderId;
    private int? _exitCode;
    private bool _endedBySigint;
    private bool _wantsTerminal;
    private bool _hadTerminal;

    /// <summary>Forwards a termination signal to the job and starts the grace period. This method is thread-safe.</summary>
    public void Terminate(int signal)
    {
        _signals.Enqueue(signal);
        _wake.Release();
    }

    /// <summary>Starts the command and blocks until the job has ended.</summary>
    /// <param name="path">The path of the executable file.</param>
    /// <param name="arguments">The program name and its arguments.</param>
    /// <param name="variable">An environment variable to add to the environment of the command.</param>
    /// <exception cref="Win32Exception">The program cannot be executed.</exception>
    public JobResult Run(string path, string[] arguments, (string Name, string Value) variable)
    {
        // Reset SIGCHLD to its default action, so that waitpid can return the command's exit status. Otherwise the kernel (if
        // SIGCHLD is ignored) or the .NET runtime (if this process is PID 1) would reap the command first.
        _ = Libc.signal(Libc.SigChld, Libc.SigDefault);
        _ = Libc.prctl(SetChildSubreaper, 1, 0, 0, 0);
        // Ignore the job-control stop signals, because this process could neither renew the lock nor kill the job while it is
        // stopped.
        int[] signalsToRestore = [.. StopSignals.Where(s => Libc.signal(s, Libc.SigIgnore) != Libc.SigIgnore)];
        using var watchdog = Watchdog.TryStart();
        // Record the descendants that already exist, so that they are not treated as part of the job. Examples are the watchdog
        // and the reader of a process substitution such as "> >(tee log)".
        _unrelatedProcessIds = [.. ProcessTable.GetDescendants([]).Select(p => p.Id)];
        // Move the command to the terminal's foreground immediately only if neither input nor output is redirected. A redirected
        // command may share the terminal with the rest of a pipeline, so it is moved only when it tries to use the terminal.
        _wantsTerminal = !Console.IsInputRedirected && !Console.IsOutputRedirected;
        if (!mayRun())
            return new JobResult(0, WasRevoked: true, false, false, false);
        _leaderId = Launcher.Start(path, arguments, variable, signalsToRestore);
        watchdog?.Arm(_leaderId);
        var result = Supervise();
        watchdog?.Disarm();
        // Make this process the terminal's foreground group again if the current foreground group has exited. A foreground group
        // that still exists belongs to the shell, which has already taken the terminal back.
        if (_hadTerminal && Terminal.ForegroundGroup is > 0 and var group && !Libc.GroupExists(group))
            Terminal.ForegroundGroup = Libc.getpgrp();
        return result;
    }

    private JobResult Supervise()
    {
        var terminateAt = Never;
        var killAt = Never;
        var warnAt = Never;
        var forwarded = false;
        var sentTerm = false;
        var revoked = false;
        var hadLeftovers = false;
        var killed = false;
        for (; ; _wake.Wait(PollMs))
        {
            OfferTerminal();
            Reap();
            revoked |= !mayRun();
            if (revoked)
                SendSignal(Libc.SigKill);
            if (_exitCode is { } code && HasEnded())
                return new JobResult(
                    code,
                    revoked,
                    hadLeftovers,
                    killed && !revoked,
                    _endedBySigint && _hadTerminal && !forwarded
                );

            // Use the system clock, because child processes always run in real time.
            var now = TimeProvider.System.MonotonicMs();
            while (_signals.TryDequeue(out var signal))
            {
                forwarded = true;
                StartGracePeriod(signal, now);
            }
            if (_exitCode is not null && terminateAt == Never)
                terminateAt = now + DrainMs;
            if (now >= terminateAt && !sentTerm)
            {
                hadLeftovers = !forwarded && !revoked;
                StartGracePeriod(Libc.SigTerm, now);
            }
            if (now >= killAt)
            {
                killed = true;
                SendSignal(Libc.SigKill);
            }
            if ((killed || revoked) && warnAt == Never)
                warnAt = now + KillWarningDelayMs;
            if (now >= warnAt)
            {
                warnAt = Never - 1;
                var ids = string.Join(", ", ProcessTable.GetDescendants(_unrelatedProcessIds).Select(p => p.Id));
                warn(
                    $"These processes are still running after SIGKILL: {ids}. They may belong to another user. Terminate them manually."
                );
            }
        }

        void StartGracePeriod(int signal, long now)
        {
            sentTerm |= signal == Libc.SigTerm;
            killAt = Math.Min(killAt, now + (long)gracePeriod.TotalMilliseconds);
            SendSignal(signal);
            // Also send SIGCONT, because a stopped process does not handle a termination signal until it is resumed.
            SendSignal(Libc.SigCont);
        }
    }

    // Returns true if all processes of the job have ended. Reading /proc is not atomic, but this check cannot miss a running
    // job, because a running job always includes a direct child of this process. A direct child stays in /proc until this
    // process reaps it.
    private bool HasEnded() => !Libc.GroupExists(_leaderId) && ProcessTable.GetDescendants(_unrelatedProcessIds).Count == 0;

    private void SendSignal(int signal)
    {
        _ = Libc.kill(-_leaderId, signal);
        foreach (var (id, _) in ProcessTable.GetDescendants(_unrelatedProcessIds).Where(p => p.Group != _leaderId))
            _ = Libc.kill(id, signal);
    }

    private void Reap()
    {
        while (Libc.waitpid(-1, out var status, NoHangAndReportStops) is > 0 and var id)
        {
            var signal = status & 0x7f;
            var detail = (status >> 8) & 0xff;
            var isStopped = signal == 0x7f;
            if (!isStopped && id == _leaderId)
            {
                _exitCode = signal == 0 ? detail : ExitCodes.SignalBase + signal;
                _endedBySigint = signal == Libc.SigInt;
            }
            else if (!isStopped)
            {
                _unrelatedProcessIds.Remove(id);
            }
            else if (id == _leaderId && detail == Libc.SigTstp)
            {
                // Undo Ctrl-Z by resuming the job. A stopped job would remain the terminal's foreground group forever.
                _ = Libc.kill(-_leaderId, Libc.SigCont);
            }
            else if (id == _leaderId && detail is Libc.SigTtin or Libc.SigTtou)
            {
                _wantsTerminal = true;
            }
        }
    }

    private void OfferTerminal()
    {
        if (!_wantsTerminal || !(Terminal.IsForeground || Terminal.ForegroundGroup == _leaderId))
            return;
        Terminal.ForegroundGroup = _leaderId;
        _wantsTerminal = false;
        _hadTerminal = true;
        // Resume the job. The kernel stops a background job that tries to use the terminal.
        _ = Libc.kill(-_leaderId, Libc.SigCont);
    }
}
