<#
.SYNOPSIS
Installs or upgrades the shoal command for this user. Needs PowerShell 5.1 or later, and no administrator.
.PARAMETER From
The release's URL or folder. Default: SHOAL_RELEASE_URL, this script's folder, or the URL at which it was published.
.PARAMETER Prefix
The folder that receives bin\shoal.exe. Default: %LOCALAPPDATA%\Programs\Shoal.
#>
param([string]$From, [string]$Prefix)

# The block keeps a truncated download from running, and these settings out of the caller's session.
& {
    $ErrorActionPreference = 'Stop'
    $ProgressPreference = 'SilentlyContinue'
    # deploy/release-index fills this in.
    $published=''

    function Get-ReleaseFile($Name) {
        $path = Join-Path $scratch $Name
        try {
            if ($isUrl) {
                # S3 reads a plus sign as a space.
                Invoke-WebRequest -UseBasicParsing -TimeoutSec 600 -Uri "$From/$($Name.Replace('+', '%2B'))" -OutFile $path
            } else {
                [IO.File]::Copy((Join-Path $From $Name), $path)
            }
        } catch {
            throw "could not get $Name from ${From}: $($_.Exception.Message)"
        }
        $path
    }

    function Get-VerifiedArchive {
        # Windows on Arm emulates this program.
        $pattern = '^([0-9a-f]{64}) [ *](shoal_client_[\w.+~-]+_windows_amd64\.zip)$'
        $entries = @(Select-String -LiteralPath (Get-ReleaseFile 'SHA256SUMS') -Pattern $pattern)
        if ($entries.Count -ne 1) {
            throw "SHA256SUMS of $From must list one client archive for Windows, but lists $($entries.Count)"
        }
        $expected, $name = $entries[0].Matches[0].Groups[1, 2].Value
        Write-Host "Fetching $name"
        $archive = Get-ReleaseFile $name
        $found = (Get-FileHash -Algorithm SHA256 -LiteralPath $archive).Hash
        if ($found -ne $expected) {
            throw "wrong checksum of ${name}: it is $found, but SHA256SUMS has $expected. Nothing was installed; download or build the release again"
        }
        $archive
    }

    # A running program, such as the machine's pipe server, can be renamed but not overwritten. A later run deletes it.
    function Install-Program($Source, $Folder) {
        $target = Join-Path $Folder 'shoal.exe'
        $old = "$target.$([Guid]::NewGuid()).old"
        [IO.File]::Copy($Source, "$target.new", $true)
        if ([IO.File]::Exists($target)) { [IO.File]::Move($target, $old) }
        try {
            [IO.File]::Move("$target.new", $target)
        } catch {
            if ([IO.File]::Exists($old)) { [IO.File]::Move($old, $target) }
            throw
        }
        Get-ChildItem -LiteralPath $Folder -Filter 'shoal.exe.*.old' | Remove-Item -ErrorAction SilentlyContinue
    }

    # Uses the registry, because [Environment] would replace each %VARIABLE% in the user's PATH by its value.
    function Add-UserPath($Folder) {
        $key = [Microsoft.Win32.Registry]::CurrentUser.CreateSubKey('Environment')
        $entries = @($key.GetValue('Path', '', 'DoNotExpandEnvironmentNames') -split ';' | Where-Object { $_ })
        if ($entries -notcontains $Folder) {
            $key.SetValue('Path', (($entries + $Folder) -join ';'), 'ExpandString')
            # Deleting a variable makes Explorer read the environment again.
            [Environment]::SetEnvironmentVariable('SHOAL_INSTALLING', [NullString]::Value, 'User')
            Write-Host "Added $Folder to your PATH. Terminals that are already open need a restart."
        }
        $key.Close()
        if (($env:Path -split ';') -notcontains $Folder) { $env:Path += ";$Folder" }
    }

    if (-not $From) { $From = $env:SHOAL_RELEASE_URL }
    if (-not $From -and $PSScriptRoot -and [IO.File]::Exists("$PSScriptRoot/SHA256SUMS")) { $From = $PSScriptRoot }
    if (-not $From) { $From = $published }
    if (-not $From) { throw 'could not find a release: name its URL or folder with -From or $env:SHOAL_RELEASE_URL' }
    if ($From -match '^https?://[^/]*@') { throw 'the URL cannot have a user or password: download the release, and name its folder' }
    $isUrl = $From -match '^https?://'
    $paths = $ExecutionContext.SessionState.Path
    $From = if ($isUrl) { $From.TrimEnd('/') } else { $paths.GetUnresolvedProviderPathFromPSPath($From) }
    if (-not $Prefix -and -not $env:LOCALAPPDATA) { throw 'LOCALAPPDATA is not set: pass -Prefix, or use install.sh on Linux and macOS' }
    if (-not $Prefix) { $Prefix = Join-Path $env:LOCALAPPDATA 'Programs/Shoal' }
    $Prefix = $paths.GetUnresolvedProviderPathFromPSPath($Prefix)

    $scratch = [IO.Directory]::CreateDirectory([IO.Path]::GetTempPath() + "shoal-$([Guid]::NewGuid())").FullName
    try {
        Add-Type -AssemblyName System.IO.Compression.FileSystem
        [IO.Compression.ZipFile]::ExtractToDirectory((Get-VerifiedArchive), $scratch)
        $bin = [IO.Directory]::CreateDirectory("$Prefix/bin").FullName
        Install-Program "$scratch/bin/shoal.exe" $bin
        Copy-Item -LiteralPath "$scratch/share" -Destination $Prefix -Recurse -Force
        # 'shoal swarm up' and 'shoal machine' take their packages from there.
        $share = [IO.Directory]::CreateDirectory("$Prefix/share/shoal").FullName
        [IO.File]::WriteAllText("$share/release-url", "$From`n")
    } finally {
        Remove-Item -LiteralPath $scratch -Recurse -Force -ErrorAction SilentlyContinue
    }
    if ([Environment]::OSVersion.Platform -eq 'Win32NT') { Add-UserPath $bin }
    Write-Host "Installed shoal.exe in $bin."
    Write-Host "This package has no Docker Compose, which 'shoal stack deploy' needs. If you have none: winget install Docker.DockerCompose"
    Write-Host "Next: 'shoal swarm up HOST...' turns servers into a cluster, and 'shoal machine start' runs a local engine."
}
