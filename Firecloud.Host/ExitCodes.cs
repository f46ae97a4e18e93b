namespace Firecloud.Host;

/// <summary>What the process returns; docs/reference.md lists them for people.</summary>
internal static class ExitCodes
{
    /// <summary>Done.</summary>
    public const int Done = 0;

    /// <summary>Done, and the answer is no: the key is absent, the comparison did not hold.</summary>
    public const int No = 1;

    /// <summary>The command line or the configuration is wrong; nothing was started or sent.</summary>
    public const int BadInput = 2;

    /// <summary>Refused: certainly not done.</summary>
    public const int Refused = 3;

    /// <summary>Unknown: it may have been done.</summary>
    public const int Unknown = 4;

    /// <summary>The node can't start, for example because its port is in use.</summary>
    public const int CannotStart = 5;

    /// <summary>Done, but the answer could not be written to the standard output.</summary>
    public const int NotPrinted = 6;

    /// <summary>A bug.</summary>
    public const int Bug = 70;

    /// <summary>The program given to the lock command exists but cannot be executed.</summary>
    public const int CannotExecute = 126;

    /// <summary>The program given to the lock command was not found.</summary>
    public const int CommandNotFound = 127;

    /// <summary>Added to the number of the signal that ended a command. A write in flight may have been applied.</summary>
    public const int Signal = 128;
}
