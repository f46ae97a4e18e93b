using System.CommandLine;
using Firecloud.Host.Commands;

namespace Firecloud.Host.Options;

/// <summary>Creates command-line arguments that accept one of several words.</summary>
/// <remarks>
/// The method <c>AcceptOnlyFromAmong</c> of System.CommandLine does not validate the operands after "--", where
/// <see cref="CommandLine"/> places all of them.
/// </remarks>
internal static class ChoiceArgument
{
    /// <param name="name">The name of the argument in the help and in errors.</param>
    /// <param name="description">The help text, without a final period. The choices are appended.</param>
    /// <param name="choices">At least two accepted words.</param>
    public static Argument<string> Create(string name, string description, params string[] choices)
    {
        var list = $"{string.Join(", ", choices[..^1])} or {choices[^1]}";
        var argument = new Argument<string>(name) { Description = $"{description}: {list}." };
        argument.CompletionSources.Add(choices);
        argument.Validators.Add(result =>
        {
            if (result.Tokens is [{ Value: var text }] && !choices.Contains(text, StringComparer.Ordinal))
                result.AddError($"'{text}' is not a valid {name}. Specify {list}.");
        });
        return argument;
    }
}
