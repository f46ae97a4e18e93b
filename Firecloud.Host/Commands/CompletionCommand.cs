using System.CommandLine;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the <c>completion</c> command, which prints a shell completion script. The script calls this program for suggestions
/// each time the user presses Tab.
/// </summary>
internal static class CompletionCommand
{
    private const string Bash = """
        # eval "$(firecloud completion bash)"
        _firecloud() {
            local line="${COMP_LINE:0:COMP_POINT}" IFS=$'\n'
            line="${line#* }"
            COMPREPLY=($(compgen -W "$(firecloud "[suggest:${#line}]" "$line" 2>/dev/null)" -- "${COMP_WORDS[COMP_CWORD]}"))
        }
        complete -o default -F _firecloud firecloud
        """;

    private const string Zsh = """
        # eval "$(firecloud completion zsh)", after compinit
        _firecloud() {
            local line="${BUFFER[1,CURSOR]#* }"
            compadd -- ${(f)"$(firecloud "[suggest:${#line}]" "$line" 2>/dev/null)"} || _files
        }
        compdef _firecloud firecloud
        """;

    private const string Fish = """
        # firecloud completion fish | source
        function __firecloud
            set -l line (commandline -cp | string replace -r '^\S+ ' '')
            firecloud "[suggest:"(string length -- "$line")"]" "$line" 2>/dev/null
        end
        complete -c firecloud -a '(__firecloud)'
        """;

    private const string PowerShell = """
        # firecloud completion pwsh | Out-String | Invoke-Expression
        Register-ArgumentCompleter -Native -CommandName firecloud -ScriptBlock {
            param($word, $ast, $cursor)
            $line = "$ast".PadRight($cursor).Substring(0, $cursor) -replace '^\S+ ', ''
            firecloud "[suggest:$($line.Length)]" "$line" 2>$null |
                Where-Object { $_ -like "$word*" } |
                ForEach-Object { [System.Management.Automation.CompletionResult]::new($_) }
        }
        """;

    public static Command Create()
    {
        var shell = ChoiceArgument.Create("SHELL", "The shell", "bash", "zsh", "fish", "pwsh");
        var command = new Command(
            "completion",
            "Print a shell completion script. The first line of the script shows how to load it."
        );
        command.Arguments.Add(shell);
        command.SetAction(parseResult =>
        {
            Console.WriteLine(
                parseResult.GetValue(shell) switch
                {
                    "bash" => Bash,
                    "zsh" => Zsh,
                    "fish" => Fish,
                    _ => PowerShell,
                }
            );
            return ExitCodes.Success;
        });
        return command;
    }
}
