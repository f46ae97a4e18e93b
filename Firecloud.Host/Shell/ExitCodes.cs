namespace Firecloud.Host.Shell;

/// <summary>The exit codes of the process, which are documented in docs/reference/cli.md.</summary>
internal static class ExitCodes
{
    /// <summary>The command succeeded.</summary>
    public const int Success = 0;

    /// <summary>
    /// The command completed with a negative result. For example, the key does not exist or a comparison failed.
    /// </summary>
    public const int NegativeResult = 1;

    /// <summary>The command line or the configuration is invalid. No node was started and no request was sent.</summary>
    public const int BadInput = 2;

    /// <summary>The operation was refused and had no effect.</summary>
    public const int Refused = 3;

    /// <summary>The outcome is unknown, so the operation may or may not have taken effect.</summary>
    public const int Unknown = 4;

    /// <summary>The node failed to start, for example because its port is in use.</summary>
    public const int CannotStart = 5;

    /// <summary>The command completed, but its result could not be written to standard output or uploaded.</summary>
    public const int OutputFailed = 6;

    /// <summary>A restore completed, but kept existing keys that differ from the backup.</summary>
    public const int KeysKept = 7;

    /// <summary>An unhandled exception occurred, which indicates a bug.</summary>
    public const int InternalError = 70;

    /// <summary>The program passed to lock or backup exists but cannot be executed.</summary>
    public const int CannotExecute = 126;

    /// <summary>The program passed to lock or backup was not found.</summary>
    public const int CommandNotFound = 127;

    /// <summary>
    /// The base exit code for a command that was interrupted by a signal. The actual exit code is this value plus the signal
    /// number. A write in flight may have been applied.
    /// </summary>
    public const int SignalBase = 128;
}
