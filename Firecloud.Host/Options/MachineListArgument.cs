using System.CommandLine;

namespace Firecloud.Host.Options;

/// <summary>The last argument of a command, which lists machines.</summary>
/// <remarks>Almost any word is a valid host name, so a stray word after an option must not become part of the list.</remarks>
internal sealed class MachineListArgument : Argument<string[]>
{
    public MachineListArgument()
        : base("MACHINE …") => Arity = ArgumentArity.OneOrMore;
}
