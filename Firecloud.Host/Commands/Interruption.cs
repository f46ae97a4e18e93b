using Firecloud.Host.Jobs;

namespace Firecloud.Host.Commands;

/// <summary>Turns termination signals into the cancellation of the one client command that this process runs.</summary>
internal static class Interruption
{
    private static readonly TimeSpan CleanupTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan ExitTimeout = TimeSpan.FromMilliseconds(500);

    private static readonly Lock Gate = new();
    private static readonly CancellationTokenSource Cancellation = new();
    private static readonly CancellationTokenSource CleanupDeadline = new();
    private static Action<int>? _forward;
    private static int _signal;
    private static bool _callerMissedCtrlC;

    /// <summary>Cancelled by the first signal.</summary>
    public static CancellationToken Token => Cancellation.Token;

    /// <summary>Runs a command and returns the exit code of the process.</summary>
    /// <remarks>
    /// After a signal, the command has <see cref="CleanupTimeout"/> to report its own outcome. If it is cancelled, refused or
    /// still blocked by then, the exit code is 128 + the signal number, which makes no claim about writes in flight.
    /// </remarks>
    public static async Task<int> RunAsync(Func<CancellationToken, Task<int>> command)
    {
        int code;
        using (new EndSignals(OnSignal))
        {
            try
            {
                // The command runs on another thread because it may block on a full pipe or on its input.
                code = await Task.Run(() => command(Token)).WaitAsync(CleanupDeadline.Token);
                if (code == ExitCodes.Refused && Token.IsCancellationRequested)
                    code = ExitCodes.Signal + _signal;
            }
            catch (OperationCanceledException) when (Token.IsCancellationRequested)
            {
                code = ExitCodes.Signal + _signal;
            }
        }
        // A shell abandons a loop or script on Ctrl-C only if the command dies from SIGINT; exit code 130 is not enough.
        if (code == ExitCodes.Signal + Libc.SigInt && OperatingSystem.IsLinux() && Terminal.IsForeground)
        {
            if (_signal == Libc.SigInt || _callerMissedCtrlC)
            {
                _ = Libc.kill(_callerMissedCtrlC ? 0 : Environment.ProcessId, Libc.SigInt);
                await Task.Delay(ExitTimeout);
            }
        }
        return code;
    }

    /// <summary>Passes all later signals to a handler. They no longer cancel the command or limit its time.</summary>
    /// <exception cref="OperationCanceledException">A signal has already arrived.</exception>
    public static void ForwardTo(Action<int> handler)
    {
        lock (Gate)
        {
            Token.ThrowIfCancellationRequested();
            _forward = handler;
        }
    }

    /// <summary>
    /// Sends SIGINT to this process group at exit, because only the child that had the terminal received Ctrl-C.
    /// </summary>
    public static void ReturnCtrlCToCaller() => _callerMissedCtrlC = true;

    private static void OnSignal(int signal)
    {
        lock (Gate)
        {
            if (_signal == 0)
                _signal = signal;
            if (_forward is not null)
            {
                _forward(signal);
            }
            else if (!Token.IsCancellationRequested)
            {
                _ = Cancellation.CancelAsync();
                CleanupDeadline.CancelAfter(CleanupTimeout);
            }
        }
    }
}
