namespace Firecloud.Actors.Settings;

/// <summary>Contains the limits of Lua scripts, from the <c>firecloud.resp.scripts</c> section.</summary>
/// <param name="IsEnabled">False if no user may run scripts.</param>
/// <param name="MaxInstructions">The maximum number of Lua instructions in one run of a script.</param>
/// <param name="MaxTimeMs">The maximum processor time of one run, including its commands, in milliseconds.</param>
/// <param name="MaxMemoryBytes">
/// The maximum memory of one run, in bytes. It applies separately to the Lua state, a response, the arguments of a command
/// and the values written.
/// </param>
internal sealed record ScriptSettings(bool IsEnabled, int MaxInstructions, int MaxTimeMs, int MaxMemoryBytes)
{
    /// <summary>Gets the maximum memory of the Lua state and the response together, in bytes.</summary>
    public long MaxTotalBytes { get; init; } = long.MaxValue;
}
