using System.CommandLine;

namespace Firecloud.Host.Options;

/// <summary>The last argument of a command, which consists of a program to run and its arguments.</summary>
/// <remarks>It must follow "--", or the program's options would be mistaken for those of the command.</remarks>
/// <param name="usage">A sentence that shows how to specify the program.</param>
internal sealed class ProgramArgument(string usage) : Argument<string[]>("COMMAND")
{
    public string Usage => usage;
}
