using Firecloud.Common.Runtime;

namespace Firecloud.Host.Shell;

/// <summary>Converts termination signals into the cancellation of the client command that this process is running.</summary>
internal static class CommandCancellation
{
    /// <summary>The time that a command has to report its outcome after a signal.</summary>
    public static readonly TimeSpan CleanupTimeout = TimeSpan.FromSeconds(3);

    private static readonly TimeSpan ExitTimeout = TimeSpan.FromMilliseconds(500);

    private static readonly Lock Gate = new();
    private static readonly CancellationTokenSource Cancellation = new();
    private static readonly CancellationTokenSource CleanupDeadline = new();
    private static Action<int>? _signalHandler;
    private static int _signal;
    private static bool _callerMissedCtrlC;

    /// <summary>Gets a token that is canceled when the first termination signal arrives.</summary>
    public static CancellationToken Token => Cancellation.Token;

    /// <summary>Runs a command and returns the exit code of the process.</summary>
    /// <remarks>
    /// After a signal, the command must report its outcome within <see cref="CleanupTimeout"/>. If the command is canceled, is
    /// refused or takes too long, the exit code is 128 plus the signal number. That exit code does not indicate whether
    /// in-flight writes were applied.
    /// </remarks>
    public static async Task<int> RunAsync(Func<CancellationToken, Task<int>> command)
    {
        int code;
        using (new ShutdownSignals(OnSignal))
        {
            try
            {
                // Run the command on another thread, so that this method can return even if the command blocks on a full pipe or
                // on its input.
                code = await Task.Run(() => command(Token)).WaitAsync(CleanupDeadline.Token);
                if (code == ExitCodes.Refused && Token.IsCancellationRequested)
                    code = ExitCodes.SignalBase + _signal;
            }
            catch (OperationCanceledException) when (Token.IsCancellationRequested)
            {
                code = ExitCodes.SignalBase + _signal;
            }
        }
        // After Ctrl-C, raise SIGINT again so that the signal terminates this process. A shell aborts a loop or script only when
        // a command is terminated by SIGINT. Exit code 130 alone does not have that effect.
        if (code == ExitCodes.SignalBase + Libc.SigInt && Platform.UsesLinuxApis && Terminal.IsForeground)
        {
            if (_signal == Libc.SigInt || _callerMissedCtrlC)
            {
                _ = Libc.kill(_callerMissedCtrlC ? 0 : Environment.ProcessId, Libc.SigInt);
                await Task.Delay(ExitTimeout);
            }
        }
        return code;
    }

    /// <summary>
    /// Forwards all subsequent signals to a handler. Forwarded signals neither cancel the command nor start the cleanup timeout.
    /// </summary>
    /// <exception cref="OperationCanceledException">A signal has already arrived.</exception>
    public static void ForwardTo(Action<int> handler)
    {
        lock (Gate)
        {
            Token.ThrowIfCancellationRequested();
            _signalHandler = handler;
        }
    }

    /// <summary>
    /// Arranges for SIGINT to be sent to this process group at exit, so that the calling script is also interrupted. Call this
    /// method if Ctrl-C was delivered only to a child process that was running in the foreground.
    /// </summary>
    public static void PropagateCtrlCToCaller() => _callerMissedCtrlC = true;

    private static void OnSignal(int signal)
    {
        lock (Gate)
        {
            if (_signal == 0)
                _signal = signal;
            if (_signalHandler is not null)
            {
                _signalHandler(signal);
            }
            else if (!Token.IsCancellationRequested)
            {
                _ = Cancellation.CancelAsync();
                CleanupDeadline.CancelAfter(CleanupTimeout);
            }
        }
    }
}
