using System.Runtime.InteropServices;
using Firecloud.Common.Runtime;

namespace Firecloud.Host.Shell;

/// <summary>Handles the termination signals: SIGTERM, SIGINT, SIGQUIT and SIGHUP.</summary>
internal sealed class ShutdownSignals : IDisposable
{
    private readonly PosixSignalRegistration[] _registrations;

    /// <param name="onSignal">A callback that is invoked with the signal number for every signal.</param>
    public ShutdownSignals(Action<int> onSignal) =>
        _registrations = [
            Register(PosixSignal.SIGTERM, Libc.SigTerm, onSignal),
            Register(PosixSignal.SIGINT, Libc.SigInt, onSignal),
            Register(PosixSignal.SIGQUIT, Libc.SigQuit, onSignal),
            Register(PosixSignal.SIGHUP, Libc.SigHup, onSignal),
        ];

    public void Dispose()
    {
        foreach (var registration in _registrations)
            registration.Dispose();
    }

    private static PosixSignalRegistration Register(PosixSignal signal, int number, Action<int> onSignal) =>
        PosixSignalRegistration.Create(signal, context =>
        {
            // Suppress the default handling of the signal, which would end the process immediately.
            context.Cancel = true;
            onSignal(number);
        });
}
