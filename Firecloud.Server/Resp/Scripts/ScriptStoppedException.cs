using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>The exception that stops a script and discards its writes. A script cannot catch it.</summary>
/// <param name="result">The result of the script's transaction.</param>
#pragma warning disable CA1032, CA1064 // The exception never leaves the scripting code.
internal sealed class ScriptStoppedException(OperationResult result) : Exception(result.Message)
#pragma warning restore CA1032, CA1064
{
    /// <param name="reason">The limit that the script has exceeded and the remedy, as full sentences.</param>
    public ScriptStoppedException(string reason)
        : this(OperationResult.Refused(RefusalCode.BadRequest, $"{reason} Nothing was written.")) { }

    public OperationResult Result => result;
}
