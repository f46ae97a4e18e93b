# Builds lib739kv.so in this directory. Requires the .NET SDK 11, gcc or clang, and access to NuGet for the Native AOT compiler.
export DOTNET_NOLOGO := 1
export DOTNET_CLI_TELEMETRY_OPTOUT := 1
export MSBUILDDISABLENODEREUSE := 1

sources := $(wildcard *.cs) lib739kv.csproj $(wildcard ../../*.props) ../../global.json

lib739kv.so: $(sources)
	@command -v dotnet > /dev/null && dotnet --list-sdks | grep -q '^11\.' || { \
		echo "The .NET SDK 11 is missing. Install it: https://dotnet.microsoft.com/download/dotnet/11.0" >&2; exit 1; }
	@cc="$$(command -v clang || command -v gcc)" || { \
		echo "A C compiler is missing, but is required to link the library. On Debian, install gcc and libc6-dev." >&2; exit 1; }; \
	echo 'int main(void) { return 0; }' | "$$cc" -x c - -o /dev/null || { \
		echo "$$cc cannot link a test program (see the errors above). On Debian, install libc6-dev." >&2; exit 1; }
	@dotnet publish lib739kv.csproj -c Release -o bin/published -v quiet --nologo -p:UseSharedCompilation=false < /dev/null || { \
		echo "lib739kv.so could not be built (see the errors above). The build needs access to NuGet to download the Native AOT compiler." >&2; exit 1; }
	@# Replace the library by renaming, so that running programs can keep using the old file.
	@cp bin/published/lib739kv.so lib739kv.so.new && mv -f lib739kv.so.new $@
	@echo "$(CURDIR)/$@"

.PHONY: clean
clean:
	rm -rf bin obj lib739kv.so
