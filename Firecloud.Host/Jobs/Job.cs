using System.Collections.Concurrent;
using System.ComponentModel;

namespace Firecloud.Host.Jobs;

/// <summary>Describes how a job ended.</summary>
/// <param name="ExitCode">The command's exit code, or 128 + n if signal n ended it.</param>
/// <param name="WasRevoked">The job lost its permission to run before all of its processes had ended.</param>
/// <param name="LeftProcesses">The command exited while other processes of the job were running, and they were terminated.</param>
/// <param name="ExceededGrace">Processes were killed because the grace period had ended.</param>
/// <param name="TookCtrlC">SIGINT from the terminal ended the command, and the caller's process group did not receive it.</param>
internal sealed record JobResult(int ExitCode, bool WasRevoked, bool LeftProcesses, bool ExceededGrace, bool TookCtrlC);

/// <summary>Runs a command and supervises it until it and all of its descendants have ended. A process runs one job.</summary>
/// <remarks>
/// The command leads a new process group. This process becomes a subreaper, so descendants that leave the group (timeout, setsid,
/// shells with job control) remain its descendants and are found in /proc.
/// </remarks>
/// <param name="grace">The time between the first termination signal and SIGKILL.</param>
/// <param name="mayRun">Returns false once the job must be killed immediately.</param>
/// <param name="warn">Reports a problem while the job is running.</param>
internal sealed class Job(TimeSpan grace, Func<bool> mayRun, Action<string> warn)
{
    private const int PollMs = 20;
    private const int DrainMs = 500; // lets a filter such as tee finish after the command has closed its pipe
    private const int UnkillableMs = 5000;
    private const int SetChildSubreaper = 36; // PR_SET_CHILD_SUBREAPER
    private const int NoHangAndReportStops = 1 | 2; // WNOHANG | WUNTRACED
    private const long Never = long.MaxValue;

    private static readonly int[] StopSignals = [Libc.SigTstp, Libc.SigTtin, Libc.SigTtou];

    private readonly ConcurrentQueue<int> _signals = [];
    private readonly SemaphoreSlim _wake = new(0);
    private HashSet<int> _unrelated = [];
    private int _leader;
    private int? _exitCode;
    private bool _endedBySigint;
    private bool _wantsTerminal;
    private bool _hadTerminal;

    /// <summary>Forwards a termination signal to the job and starts the grace period. Any thread may call this.</summary>
    public void Terminate(int signal)
    {
        _signals.Enqueue(signal);
        _wake.Release();
    }

    /// <summary>Starts the command and blocks until the job has ended.</summary>
    /// <param name="path">The program file.</param>
    /// <param name="arguments">The program name and its arguments.</param>
    /// <param name="variable">One environment variable to add.</param>
    /// <exception cref="Win32Exception">The program cannot be executed.</exception>
    public JobResult Run(string path, string[] arguments, (string Name, string Value) variable)
    {
        // SIGCHLD is reset so that neither the kernel (if the caller ignores it) nor the runtime (as PID 1) reaps the command.
        _ = Libc.signal(Libc.SigChld, Libc.SigDefault);
        _ = Libc.prctl(SetChildSubreaper, 1, 0, 0, 0);
        // Stop signals are ignored, because a stopped supervisor could neither renew the lock nor kill the job.
        int[] restore = [.. StopSignals.Where(s => Libc.signal(s, Libc.SigIgnore) != Libc.SigIgnore)];
        using var watchdog = Watchdog.TryStart();
        // Children that exist already are not part of the job: the watchdog, or the reader of a redirection such as > >(tee log).
        _unrelated = [.. ProcessTable.Descendants([]).Select(p => p.Id)];
        // In a pipeline or with redirections, the terminal stays with the caller until the command tries to use it.
        _wantsTerminal = !Console.IsInputRedirected && !Console.IsOutputRedirected;
        if (!mayRun())
            return new JobResult(0, WasRevoked: true, false, false, false);
        _leader = Launcher.Start(path, arguments, variable, restore);
        watchdog?.Arm(_leader);
        var result = Supervise();
        watchdog?.Disarm();
        // Reclaim the terminal only from a group that has ended. A live foreground group means that the shell has reclaimed it.
        if (_hadTerminal && Terminal.ForegroundGroup is > 0 and var group && !Libc.GroupExists(group))
            Terminal.ForegroundGroup = Libc.getpgrp();
        return result;
    }

    private JobResult Supervise()
    {
        var (terminateAt, killAt, warnAt) = (Never, Never, Never);
        var (forwarded, sentTerm, revoked, left, killed) = (false, false, false, false, false);
        for (; ; _wake.Wait(PollMs))
        {
            OfferTerminal();
            Reap();
            revoked |= !mayRun();
            if (revoked)
                Send(Libc.SigKill);
            if (_exitCode is { } code && HasEnded())
                return new JobResult(code, revoked, left, killed && !revoked, _endedBySigint && _hadTerminal && !forwarded);

            var now = Environment.TickCount64;
            while (_signals.TryDequeue(out var signal))
            {
                forwarded = true;
                BeginGrace(signal, now);
            }
            if (_exitCode is not null && terminateAt == Never)
                terminateAt = now + DrainMs;
            if (now >= terminateAt && !sentTerm)
            {
                left = !forwarded && !revoked;
                BeginGrace(Libc.SigTerm, now);
            }
            if (now >= killAt)
            {
                killed = true;
                Send(Libc.SigKill);
            }
            if ((killed || revoked) && warnAt == Never)
                warnAt = now + UnkillableMs;
            if (now >= warnAt)
            {
                warnAt = Never - 1;
                var ids = string.Join(", ", ProcessTable.Descendants(_unrelated).Select(p => p.Id));
                warn($"SIGKILL did not end these processes: {ids}. They may belong to another user; end them manually.");
            }
        }

        void BeginGrace(int signal, long now)
        {
            sentTerm |= signal == Libc.SigTerm;
            killAt = Math.Min(killAt, now + (long)grace.TotalMilliseconds);
            Send(signal);
            Send(Libc.SigCont); // a stopped process handles no signal
        }
    }

    // Every descendant has an ancestor that is a child of this process, and a child stays in /proc until Reap collects it.
    // An empty listing is therefore exact, even while processes fork and exit.
    private bool HasEnded() => !Libc.GroupExists(_leader) && ProcessTable.Descendants(_unrelated).Count == 0;

    private void Send(int signal)
    {
        _ = Libc.kill(-_leader, signal);
        foreach (var (id, _) in ProcessTable.Descendants(_unrelated).Where(p => p.Group != _leader))
            _ = Libc.kill(id, signal);
    }

    private void Reap()
    {
        while (Libc.waitpid(-1, out var status, NoHangAndReportStops) is > 0 and var id)
        {
            var (signal, detail) = (status & 0x7f, (status >> 8) & 0xff);
            var isStopped = signal == 0x7f;
            if (!isStopped && id == _leader)
                (_exitCode, _endedBySigint) = (signal == 0 ? detail : ExitCodes.Signal + signal, signal == Libc.SigInt);
            else if (!isStopped)
                _unrelated.Remove(id);
            else if (id == _leader && detail == Libc.SigTstp)
                _ = Libc.kill(-_leader, Libc.SigCont); // after Ctrl-Z the stopped job would keep the terminal forever
            else if (id == _leader && detail is Libc.SigTtin or Libc.SigTtou)
                _wantsTerminal = true;
        }
    }

    private void OfferTerminal()
    {
        if (!_wantsTerminal || !(Terminal.IsForeground || Terminal.ForegroundGroup == _leader))
            return;
        Terminal.ForegroundGroup = _leader;
        (_wantsTerminal, _hadTerminal) = (false, true);
        _ = Libc.kill(-_leader, Libc.SigCont); // the job is stopped if it has already tried to use the terminal
    }
}
